//! Runs the shell blocks of the README and of every page under `docs/` verbatim, in order, in an empty directory.
//!
//! Each page gets its own network and PID namespaces. Its ports are therefore free, `10.0.0.1` to `10.0.0.9` are local
//! addresses, no other host is reachable, and no process outlives the page. Line numbers in failures refer to the page.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::{LIMIT, baton};
use tempfile::TempDir;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Number of pages that run concurrently. Each starts a server, and too many would saturate the disk.
const CONCURRENCY: usize = 8;

/// Flags of `unshare` that isolate a page's network and kill its processes when it ends.
const UNSHARE_FLAGS: &str = "--map-root-user --net --pid --fork --kill-child --mount-proc";

/// Runs servers in the background, where a reader would use a second terminal. A plain `batond` returns once the server is
/// healthy. `./quickstart` runs the real script against the binaries under test.
const PRELUDE: &str = r#"
set -e
trap 'echo "failed in line $LINENO" >&2' ERR
./quickstart() {
    cp "$ROOT/quickstart" .
    mkdir target
    ln -s "$PROGRAMS" target/quickstart
    CARGO_TARGET_DIR=target command ./quickstart > quickstart.out &
    until grep -qs 'Web UI' quickstart.out; do kill -0 $!; sleep 0.1; done
}
batond() {
    if [ "$BASHPID" != $$ ]; then exec batond "$@"
    elif [ "$1" = inspect ] || [ "$1" = init ]; then command batond "$@"
    elif [ $# = 0 ]; then command batond & batonctl endpoint health > /dev/null
    else command batond "$@" &
    fi
}
ip link set lo up
for n in 1 2 3 4 5 6 7 8 9; do ip address add "10.0.0.$n/8" dev lo; done
"#;

/// Returns the README and the pages under `docs/`.
fn pages() -> Vec<PathBuf> {
    let mut pages = vec![Path::new(ROOT).join("README.md")];
    let mut paths = vec![Path::new(ROOT).join("docs")];
    while let Some(path) = paths.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            paths.extend(entries.map(|entry| entry.expect("it can be listed").path()));
        } else if path.extension().is_some_and(|kind| kind == "md") {
            pages.push(path);
        }
    }
    pages
}

/// Converts a page to a script by blanking every line that is not a command.
///
/// Commands are in "```sh" blocks, or in `<!-- sh` comments if only the test needs them. A block that follows
/// `<!-- not run: WHY -->` is skipped.
fn script(page: &str) -> String {
    let mut script = "eval \"$PRELUDE\"".to_owned();
    let (mut in_block, mut before) = (false, "");
    for line in page.lines().skip(1) {
        script.push('\n');
        match line {
            "```" | "-->" => in_block = false,
            "```sh" | "<!-- sh" => in_block = !before.starts_with("<!-- not run: "),
            _ if in_block => script.push_str(line),
            _ => {}
        }
        before = line;
    }
    script
}

/// Returns a directory with the binaries under test, and a `cargo` that builds nothing.
fn install_binaries() -> TempDir {
    let directory = TempDir::new().expect("a directory");
    let link = |program: &Path, name: &str| {
        symlink(program, directory.path().join(name)).expect("a link");
    };
    link(baton().path(), "batond");
    link(Path::new(env!("CARGO_BIN_EXE_batonctl")), "batonctl");
    link(Path::new("/bin/true"), "cargo");
    directory
}

fn run_isolated(script: &str) -> Output {
    let (programs, directory) = (install_binaries(), TempDir::new().expect("a directory"));
    let path = std::env::var("PATH").expect("a path");
    Command::new("unshare")
        .args(UNSHARE_FLAGS.split(' '))
        // The recovery page waits out the old holders many times.
        .args(["timeout", &(2 * LIMIT.as_secs()).to_string(), "bash", "-c"])
        .arg(script)
        .current_dir(directory.path())
        .env(
            "PATH",
            format!("{}:{path}:/usr/sbin", programs.path().display()),
        )
        .env("PRELUDE", PRELUDE)
        .env("ROOT", ROOT)
        .env("PROGRAMS", programs.path())
        // All pages start servers at the same time.
        .env("ETCDCTL_COMMAND_TIMEOUT", "30s")
        .stdin(Stdio::null())
        .output()
        .expect("unshare can be run")
}

#[test]
#[ignore = "needs etcd, curl, jq, openssl and namespaces"]
fn the_shell_blocks_of_every_page_succeed() {
    let probe = run_isolated(&script(""));
    let why = String::from_utf8_lossy(&probe.stderr);
    assert!(
        probe.status.success(),
        "cannot create a network namespace: {why}"
    );
    let (pages, next) = (pages(), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..CONCURRENCY {
            scope.spawn(|| {
                while let Some(page) = pages.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let text = fs::read_to_string(page).expect("it can be read");
                    let output = run_isolated(&script(&text));
                    assert!(
                        output.status.success(),
                        "{}: {}{}",
                        page.display(),
                        String::from_utf8_lossy(&output.stdout),
                        String::from_utf8_lossy(&output.stderr)
                    );
                }
            });
        }
    });
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let kept = |letter: &char| letter.is_alphanumeric() || " -_".contains(*letter);
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    text.chars()
        .filter(kept)
        .collect::<String>()
        .replace(' ', "-")
}

#[test]
fn every_relative_link_resolves() {
    let mut pages = pages();
    for other in [
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "chaos-tests/README.md",
        "tools/interop/README.md",
    ] {
        pages.push(Path::new(ROOT).join(other));
    }
    for page in pages {
        let text = fs::read_to_string(&page).expect("it can be read");
        let outside_code_blocks = text.split("\n```").step_by(2);
        let links = outside_code_blocks
            .flat_map(|prose| prose.split("](").skip(1))
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() {
                page.clone()
            } else {
                page.with_file_name(file)
            };
            assert!(file.exists(), "{}: {link}", page.display());
            let headings = || fs::read_to_string(&file).expect("it can be read");
            let found = |text: String| {
                text.lines()
                    .any(|line| line.starts_with('#') && anchor(line) == fragment)
            };
            assert!(
                fragment.is_empty() || found(headings()),
                "{}: {link}",
                page.display()
            );
        }
    }
}
