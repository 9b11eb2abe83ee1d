# Definitions shared by the scripts in this directory. Source this file from the repository root.
# shellcheck shell=bash

# The last release: the baseline of the API checks and the starting point of the rolling-upgrade test. Update it after each
# release.
release=198e9781dfe5b687be3522e1c8adbecf3476718e

# Pinned tools are installed here, so that later runs and other clones reuse them.
tools=${XDG_CACHE_HOME:-$HOME/.cache}/baton-ci

# Files built from the last release with this compiler.
# shellcheck disable=SC2034 # Used by the scripts that source this file.
release_cache=$tools/release-$release-rust-$(rustc --version | cut -d ' ' -f 2)

# keep FILE DESTINATION: copies a file into the cache. An interrupted run leaves no partial file behind.
keep() {
    mkdir -p "$(dirname "$2")"
    cp "$1" "$2.$$"
    mv "$2.$$" "$2"
}

# CI builds each crate once, and runs enough tests to repay an optimized server.
export CARGO_INCREMENTAL=0 RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/rustc
# RUSTFLAGS replaces the flag in .cargo/config.toml that makes the simulation deterministic.
[ -z "${RUSTFLAGS+set}" ] || [[ $RUSTFLAGS = *tokio_unstable* ]] || RUSTFLAGS+=" --cfg tokio_unstable"

# One line for each step of every run on this machine. Nested scripts share their caller's run.
timings=$tools/timings.tsv
export CI_RUN=${CI_RUN:-$(date -u +%FT%TZ)/$$}
export CI_RUN_COMMIT=${CI_RUN_COMMIT:-$(git describe --always --dirty 2>/dev/null)}

# record_step STEP RESULT WALL-SECONDS CPU-SECONDS
record_step() {
    local format='%s\t%s\t%s\t%s\t%s\t%s\n'
    mkdir -p "$tools"
    # shellcheck disable=SC2059 # The header and the rows share the format.
    {
        [ -s "$timings" ] || printf "$format" run commit wall_s cpu_s result step
        printf "$format" "$CI_RUN" "$CI_RUN_COMMIT" "$3" "$4" "$2" "${CI_STEP:+$CI_STEP > }$1"
    } >>"$timings"
}

# timed COMMAND...: runs a command, and records its result and its wall and CPU time.
# The subshell excludes the CPU time of the caller's background jobs. A trap records the result,
# because testing the command's status would disable `set -e` inside it.
timed() (
    timed_step=$* timed_start=$SECONDS timed_parent=${CI_STEP-}
    export CI_STEP=${CI_STEP:+$CI_STEP > }$*
    trap 'end_step $?' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    echo "== $*"
    "$@"
)

end_step() {
    local result=FAILED wall=$((SECONDS - timed_start)) stat cpu
    case $1 in
    0) result=ok ;;
    130 | 143) result=stopped ;;
    esac
    # The user and system time of this shell and its children, in hundredths of a second.
    read -ra stat <"/proc/$BASHPID/stat"
    cpu=$(((stat[13] + stat[14] + stat[15] + stat[16] + 50) / 100))
    CI_STEP=$timed_parent record_step "$timed_step" "$result" "$wall" "$cpu"
    echo "== $result in $wall s, CPU $cpu s: $timed_step"
}

print_timings() {
    [ -f "$timings" ] || return 0
    echo "== The steps of this run, from $timings"
    awk -F '\t' -v run="$CI_RUN" \
        'NR == 1 || $1 == run { printf "%6s %6s  %-7s  %s\n", $3, $4, $5, $6 }' "$timings"
}

# is_as_released PATHSPEC...: succeeds if these files are the same as in the last release.
is_as_released() {
    git diff --quiet "$release" -- "$@" && [ -z "$(git ls-files --others --exclude-standard -- "$@")" ]
}

fail() {
    echo "error: $1" >&2
    exit 1
}

# conda_tools PACKAGE=VERSION...: puts prebuilt tools from conda-forge on the PATH.
conda_tools() {
    local package directory
    for package; do
        directory=$tools/${package/=/-}
        if [ ! -e "$directory/complete" ]; then
            rm -rf "$directory"
            micromamba create --quiet --yes --prefix "$directory" --override-channels --channel conda-forge "$package"
            touch "$directory/complete"
        fi
        PATH=$directory/bin:$PATH
    done
}

# HELM_VERSION selects another release of Helm.
use_helm() { conda_tools "kubernetes-helm=${HELM_VERSION:-4.2.0}"; }

nextest() {
    conda_tools cargo-nextest=0.9.132
    # The tests find batond in the dynamic library path. Unlike Cargo, this release of nextest
    # leaves the output directory out of it.
    LD_LIBRARY_PATH=$(realpath -m "${CARGO_TARGET_DIR:-target}/debug") cargo nextest run "$@"
}

cargo_deny() {
    conda_tools cargo-deny=0.19.0
    cargo deny --locked "$@"
}

# run_campaign NAME OPTION...: runs `chaos quick`, and fails if the host could not inject a fault.
run_campaign() {
    local out=target/test-logs/$1
    rm -rf "$out"
    target/debug/chaos quick --out "$out" "${@:2}"
    jq --slurp --exit-status '[.. | objects | select(.checker == "faults") | .facts.skipped // 0] | add == 0' \
        "$out"/*/verdict.json >/dev/null || fail "the campaign skipped faults: see target/debug/chaos probe"
}

# extract COMMIT: extracts a commit to target/before/COMMIT, unless it is there.
extract() {
    [ ! -d "target/before/$1" ] || return 0
    git cat-file -e "$1^{commit}" 2>/dev/null || fail "this clone lacks the release commit $1: run git fetch --unshallow"
    mkdir -p "target/before/$1.$$"
    git archive "$1" | tar -x -C "target/before/$1.$$"
    mv -T "target/before/$1.$$" "target/before/$1"
}

# shellcheck disable=SC2034 # Used by the scripts that source this file.
release_tree=target/before/$release
extract_release() { extract "$release"; }

# cargo_at COMMIT COMMAND ARGUMENT...: runs cargo on an earlier commit, and reuses the compiled dependencies of the current tree.
cargo_at() {
    extract "$1"
    sed -n '/^\[profile\.dev\]/,$p' Cargo.toml >target/before/profiles.toml
    # Both trees have crates with the same names and versions. Cargo keeps their artifacts apart if the wrapper differs.
    RUSTC_WORKSPACE_WRAPPER=/usr/bin/env cargo "$2" --manifest-path "target/before/$1/Cargo.toml" --target-dir target \
        --config target/before/profiles.toml "${@:3}"
}

# build_release COMMIT: builds $tools/batond-COMMIT, once per machine. Overwrites target/debug/batond.
build_release() {
    [ ! -x "$tools/batond-$1" ] || return 0
    cargo_at "$1" build --locked -p batond
    keep target/debug/batond "$tools/batond-$1"
}
