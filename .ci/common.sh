# Definitions shared by the scripts in this directory. Source this file from the repository root.
# shellcheck shell=bash

# The last release: the baseline of the API checks and the starting point of the rolling-upgrade test. Update it after each
# release.
release=cfbacb26ba127b00349af741513f256b9e46e57f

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

# Runs a command and reports its wall and CPU time, to show where the time of a run goes.
timed() {
    echo "== $*"
    local TIMEFORMAT="== %0R s from $SECONDS s, CPU %0U + %0S s: $*"
    time "$@"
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
use_helm() { conda_tools "kubernetes-helm=${HELM_VERSION:-3.19.0}"; }

nextest() {
    conda_tools cargo-nextest=0.9.132
    cargo nextest run "$@"
}

cargo_deny() {
    conda_tools cargo-deny=0.19.0
    cargo deny --locked "$@"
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
