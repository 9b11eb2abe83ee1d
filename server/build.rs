//! Build script: records the commit and build settings for `--version`. For a checkout it passes only the reflog's path, so
//! that a new commit recompiles the binary (`built.rs`) but not the library.

#![allow(clippy::print_stdout, reason = "cargo reads it")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let of_cargo = |name: &str| env::var(name).expect("cargo sets it");
    let package = PathBuf::from(of_cargo("CARGO_MANIFEST_DIR"));

    let commits = log_of_checkout(&package.join("..")).unwrap_or_else(|| {
        let commits = Path::new(&of_cargo("OUT_DIR")).join("commits");
        let commit = commit_of_package(&package).unwrap_or_default();
        fs::write(&commits, format!("- {commit}\n")).expect("OUT_DIR can be written");
        commits
    });
    println!("cargo::rustc-env=BATON_COMMITS={}", commits.display());

    let rustc = Command::new(of_cargo("RUSTC")).arg("--version").output();
    let rustc = rustc.expect("the compiler runs").stdout;
    println!(
        "cargo::rustc-env=BATON_BUILD={}, {}, {}",
        of_cargo("PROFILE"),
        of_cargo("TARGET"),
        String::from_utf8_lossy(&rustc).trim()
    );
}

/// Returns the path of HEAD's reflog, whose last line has the current commit as its second word.
fn log_of_checkout(root: &Path) -> Option<PathBuf> {
    let git = root.join(".git");
    let (directory, stays) = match fs::read_to_string(&git) {
        Ok(text) => (root.join(text.trim().strip_prefix("gitdir: ")?), git),
        Err(_) => (git.clone(), git.join("config")),
    };
    let log = directory.join("logs/HEAD");
    let is_there = log.is_file();
    if is_there {
        // Rerun if this checkout disappears, because another one may share the target directory.
        println!("cargo::rerun-if-changed={}", stays.display());
    }
    is_there.then_some(log)
}

/// Returns the commit that `cargo package` recorded.
fn commit_of_package(package: &Path) -> Option<String> {
    let noted = fs::read_to_string(package.join(".cargo_vcs_info.json")).ok()?;
    let (_, commit) = noted.split_once("\"sha1\": \"")?;
    commit.split('"').next().map(str::to_owned)
}
