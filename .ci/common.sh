# Definitions shared by the scripts in this directory. Source this file from the repository root.
# shellcheck shell=bash

# The last release: the baseline of the API checks and the starting point of the rolling-upgrade test. Update it after each
# release.
release=566235e5bd3726beca4d047407d4a3db93882156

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

# CI builds each crate once and never attaches a debugger.
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=none

# Runs a command and reports its wall and CPU time, to show where the time of a run goes.
timed() {
    local TIMEFORMAT="== %0R s from $SECONDS s, CPU %0U + %0S s: $*"
    time "$@"
}

# skip WHAT WHY: reports a check that cannot run on this machine. Under CI=true, the script fails instead.
skip() {
    if [ "${CI-}" = true ]; then
        echo "error: cannot run $1: $2. CI=true does not allow skipped checks." >&2
        exit 1
    fi
    echo "SKIPPED $1: $2" >&2
}

# pypi_tool COMMAND PACKAGE VERSION: puts a prebuilt tool from PyPI on the PATH, unless COMMAND is there already.
pypi_tool() {
    local directory=$tools/$2-$3
    command -v "$1" >/dev/null && return
    [ -x "$directory/bin/$1" ] || python3 -m pip install -q --no-deps --upgrade --target "$directory" "$2==$3" || return
    PATH=$directory/bin:$PATH
}

# Extracts the last release to $release_tree. Fails if the clone does not have that commit.
release_tree=target/before/$release
extract_release() {
    git cat-file -e "$release^{commit}" 2>/dev/null || return
    mkdir -p "$release_tree" || return
    git archive "$release" | tar -x -C "$release_tree" || return
    # The release shares the target directory with the current crates, and their names. Cargo tells them apart by version.
    sed -i 's/"0\.1\.0"/"0.0.0"/' "$release_tree/Cargo.toml"
    # With the same features as the current tree (see server/Cargo.toml), the release reuses its compiled dependencies.
    sed -i '/^\[dependencies\]/a byteorder = "1"\nfutures-channel = { version = "0.3", features = ["sink"] }' \
        "$release_tree/server/Cargo.toml" "$release_tree/features/Cargo.toml"
}
