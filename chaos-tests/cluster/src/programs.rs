//! Locates the server under test and outside tools. A test that lacks one fails; no test skips itself.

use std::path::PathBuf;

use baton_dev_cluster::member::Program;

/// Returns the directory of the binaries that were built with the running test, such as
/// `target/debug`, or `None` outside a test.
///
/// `CARGO_BIN_EXE_batond` is set only for the server's own tests. The [dynamic library path] is
/// Cargo's one interface that gives every package this directory, for any profile and target.
///
/// [dynamic library path]: https://doc.rust-lang.org/cargo/reference/environment-variables.html#dynamic-library-paths
pub(crate) fn build_directory() -> Option<PathBuf> {
    let directory = std::env::split_paths(&std::env::var_os("LD_LIBRARY_PATH")?)
        .find(|directory| directory.join("batond").is_file())?;
    // `cargo run` sets the same path for a benchmark, which is itself one of those binaries.
    let executable = std::env::current_exe().ok()?;
    (executable.parent()? != directory.canonicalize().ok()?).then_some(directory)
}

/// The server under test: `$BATON_BATOND`, or the `batond` that was built with the running test.
///
/// # Panics
/// If that file does not exist.
pub fn baton() -> Program {
    let path = std::env::var_os("BATON_BATOND")
        .map(PathBuf::from)
        .or_else(|| Some(build_directory()?.join("batond")))
        .expect("cannot find batond: run cargo build and then cargo test, or set BATON_BATOND");
    assert!(path.is_file(), "BATON_BATOND={path:?} is not a file");
    Program::new(path)
}

/// The installed etcd. See [`tool`].
pub fn etcd() -> Program {
    Program::new(tool("etcd"))
}

/// Returns the path of an outside tool that the calling test needs. See [`find`].
///
/// # Panics
/// If the tool is missing, or the test is not marked `#[ignore]`: the default tests must pass with only Rust installed.
pub fn tool(name: &str) -> PathBuf {
    assert!(
        std::env::args().any(|flag| flag == "--ignored" || flag == "--include-ignored"),
        "this test uses {name}: mark it #[ignore = \"needs {name}\"]"
    );
    find(name).unwrap_or_else(|| {
        let variable = variable(name);
        panic!("this test needs {name}: install it as .ci/run does, or set {variable} to its path")
    })
}

/// Looks for a program, such as `etcd`, in its variable, such as `$BATON_ETCD`, then in `$PATH` and `/usr/sbin`.
pub fn find(name: &str) -> Option<PathBuf> {
    if let Some(path) = std::env::var_os(variable(name)) {
        return Some(path.into());
    }
    std::env::split_paths(&std::env::var_os("PATH")?)
        .chain(["/usr/sbin".into()])
        .map(|directory| directory.join(name))
        .find(|file| file.is_file())
}

fn variable(name: &str) -> String {
    format!("BATON_{}", name.to_uppercase().replace('-', "_"))
}
