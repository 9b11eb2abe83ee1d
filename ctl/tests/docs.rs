//! Runs the shell blocks of the README and of every page under `docs/` verbatim, in order, in an empty directory.
//!
//! Each page gets its own network and PID namespaces. Its ports are therefore free, `10.0.0.1` to `10.0.0.9` are local
//! addresses, no other host is reachable, and no process outlives the page. Line numbers in failures refer to the page.

mod support;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use support::{LIMIT, baton, etcd};
use tempfile::TempDir;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// So many pages are run at a time. Each starts a server, and too many keep the disk from answering any.
const AT_ONCE: usize = 8;

/// A process of its own for everything that a page starts, which ends with it.
const ALONE: &str = "--map-root-user --net --pid --fork --kill-child --mount-proc";

/// Runs servers in the background, where a reader would use a second terminal. A plain `batond` returns once the server is
/// healthy. `./quickstart` runs the real script against the binaries under test.
const PRELUDE: &str = r#"
set -e
trap 'echo "failed in line $LINENO" >&2' ERR
./quickstart() {
    cp "$ROOT/quickstart" .
    mkdir target
    ln -s "$PROGRAMS" target/debug
    CARGO_TARGET_DIR=target command ./quickstart > quickstart.out &
    until grep -qs 'Web UI' quickstart.out; do kill -0 $!; sleep 0.1; done
}
batond() {
    if [ "$BASHPID" != $$ ]; then exec batond "$@"
    elif [ "$1" = inspect ]; then command batond "$@"
    elif [ $# = 0 ]; then command batond & batonctl endpoint health > /dev/null
    else command batond "$@" &
    fi
}
ip link set lo up
for n in 1 2 3 4 5 6 7 8 9; do ip address add "10.0.0.$n/8" dev lo; done
"#;

/// The pages that people begin with, and those for look-up.
fn pages() -> Vec<PathBuf> {
    let docs = ["docs", "docs/recipes"].map(|place| Path::new(ROOT).join(place));
    let docs = docs.map(|place| fs::read_dir(place).expect("there are docs"));
    let docs = docs.into_iter().flatten();
    let docs = docs.map(|entry| entry.expect("it can be listed").path());
    let mut pages: Vec<_> = docs
        .filter(|path| path.extension().is_some_and(|kind| kind == "md"))
        .collect();
    pages.push(Path::new(ROOT).join("README.md"));
    pages
}

/// The page with every line blank that is no command.
///
/// Commands stand in blocks that begin with "```sh". Those that only a test needs stand in a comment that begins with
/// `<!-- sh`. Below a line `<!-- not run: WHY -->` a block is left out.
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
fn installed() -> TempDir {
    let directory = TempDir::new().expect("a directory");
    let link = |program: &Path, name: &str| {
        symlink(program, directory.path().join(name)).expect("a link");
    };
    link(baton().path(), "batond");
    link(Path::new(env!("CARGO_BIN_EXE_batonctl")), "batonctl");
    link(Path::new("/bin/true"), "cargo");
    directory
}

fn typed(script: &str) -> Output {
    let (programs, directory) = (installed(), TempDir::new().expect("a directory"));
    let path = std::env::var("PATH").expect("a path");
    Command::new("unshare")
        .args(ALONE.split(' '))
        .args(["timeout", &LIMIT.as_secs().to_string(), "bash", "-c"])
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
fn every_command_works_after_those_before() {
    let probe = typed(&script(""));
    if !probe.status.success() {
        let why = String::from_utf8_lossy(&probe.stderr);
        baton_test_cluster::skip(format!("cannot create a network namespace: {why}"));
        return;
    }
    let (pages, next) = (pages(), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some(page) = pages.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let text = fs::read_to_string(page).expect("it can be read");
                    if text.contains("\netcd ") && etcd().is_none() {
                        continue;
                    }
                    let output = typed(&script(&text));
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

/// What GitHub makes of a heading.
fn anchor(heading: &str) -> String {
    let kept = |letter: &char| letter.is_alphanumeric() || " -_".contains(*letter);
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    text.chars()
        .filter(kept)
        .collect::<String>()
        .replace(' ', "-")
}

#[test]
fn every_link_leads_somewhere() {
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
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, place) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() {
                page.clone()
            } else {
                page.with_file_name(file)
            };
            assert!(file.exists(), "{}: {link}", page.display());
            let headings = || fs::read_to_string(&file).expect("it can be read");
            let found = |text: String| {
                text.lines()
                    .any(|line| line.starts_with('#') && anchor(line) == place)
            };
            assert!(
                place.is_empty() || found(headings()),
                "{}: {link}",
                page.display()
            );
        }
    }
}
