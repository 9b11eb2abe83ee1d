# Definitions shared by the scripts in this directory. Source this file from the repository root.
# shellcheck shell=bash

patches=$PWD/chaos-tests/mutants/patches
output=$PWD/target/mutants
copy=$output/source

# Runs Git on the copy, which has its own index.
copy_git() {
    GIT_DIR=$(git rev-parse --absolute-git-dir) GIT_INDEX_FILE=$output/index GIT_WORK_TREE=$copy \
        git -C "$copy" "$@"
}

# Replaces the copy with the working tree and the patches. Unchanged files keep their
# modification time, so that Cargo does not rebuild them.
apply_patches() (
    mkdir -p "$copy"
    export GIT_INDEX_FILE=$output/staging-index
    git read-tree HEAD
    git add --all
    # Cargo also reads the settings of parent directories, and would apply these twice.
    git rm -rq --cached .cargo
    git write-tree >"$output/unpatched-tree"
    local status=0
    git apply --cached "$patches"/*.patch || status=$?
    copy_git read-tree --reset -u "$(git write-tree)"
    copy_git clean -fq
    if [ "$status" -ne 0 ]; then
        for patch in "$patches"/*.patch; do copy_git apply --quiet --reject "$patch" || :; done
        echo "error: the mutants no longer apply. Make the changes of the .rej files under" \
            "$copy by hand, delete them, and run chaos-tests/mutants/refresh" >&2
    fi
    return "$status"
)

# in_copy COMMAND...: runs a Cargo command on the copy, and reuses the compiled dependencies.
in_copy() (
    # Both trees have crates with the same names. Cargo keeps them apart if the wrapper differs.
    export RUSTC_WORKSPACE_WRAPPER=$copy/.ci/rustc CARGO_INCREMENTAL=0
    export CARGO_BUILD_BUILD_DIR=$PWD/target CARGO_TARGET_DIR=$output
    export BATON_BATOND=$output/debug/batond
    cd "$copy" && "$@"
)
