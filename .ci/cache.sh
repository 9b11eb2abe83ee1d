# What the gate and the release check reuse from earlier runs on this machine: passed checks and
# compiled dependencies. Source it after common.sh.
# shellcheck shell=bash disable=SC2154 # common.sh sets $tools.

rust_tests='*/tests/*.rs'

# inputs CHECK: prints the files that can change the result of a check, as Git pathspecs. By default, those are all files.
inputs() {
    local libraries=(client proto recipes snapshot trust tools/workspace-hack Cargo.lock Cargo.toml .cargo 'LICENSE-*')
    local production_build=(packaging/{build,portable,pgo})
    local no_rust_tests=":!$rust_tests" no_app=':!chaos-tests/app' no_pgo=':!packaging/pgo'
    case $1 in
    simulation | campaign)
        set -- . ':!docs' ':!examples' ':!packaging' ':!sdk' ':!tools' ':!.github' ':!.ci' ':(exclude,glob)*.md' "$no_app" "$no_rust_tests"
        ;;
    sdks) set -- . "$no_rust_tests" ;;
    sdk_lints) set -- sdk examples packaging/helm packaging/helm-tests ;;
    .ci/check-tools) set -- tools/fuzz tools/interop proto/generator sdk clippy.toml ;;
    workload) set -- . ':!docs' ':!examples' ':!packaging' ':(exclude,glob)*.md' "$no_app" "$no_rust_tests" ;;
    .ci/check-api) set -- "${libraries[@]}" ;;
    generated_code) set -- proto ;;
    .ci/check-sdk-api) set -- sdk 'LICENSE-*' ;;
    .ci/check-workflows) set -- .github ;;
    # The stages of the release check.
    advisories) set -- deny.toml Cargo.lock '*Cargo.toml' ;;
    soak | mutants) product_and && return ;;
    production) product_and "${production_build[@]}" && return ;;
    fresh_seeds | disk_bound | mutant_tests | etcd_bugs) product_and "$rust_tests" && return ;;
    overload | lock_latency | scaling | load_tests) product_and "${production_build[@]}" tools/bench && return ;;
    fuzz) product_and tools/fuzz && return ;;
    lints | plain_cargo) product_and packaging "$rust_tests" && echo "$no_pgo" && return ;;
    sdk_scenarios | sdk_workload | free_threading) product_and sdk && return ;;
    orders) product_and sdk examples && echo ':!examples/chaos' && return ;;
    chaos_examples) product_and sdk/python examples/chaos && echo ':!examples/chaos/libraries' && return ;;
    chaos_libraries) product_and sdk/python examples/chaos && return ;;
    third_party_clients) product_and tools/interop && return ;;
    packages) code_and_pages docs/{install,from-etcd,kubernetes,languages/python}.md 'sdk/*README.md' && return ;;
    slow_tests) without docs '*.md' packaging/pgo && return ;;
    tutorial) code_and_pages docs/{tutorial,database}.md && return ;;
    site | release_files) set -- . ':!.ci' ':!.github' ;;
    *) set -- . ;;
    esac
    printf '%s\n' "$@"
}

# without PATHSPEC...: prints all files but these, the CI scripts and what only produces figures.
without() {
    printf '%s\n' . ':!.ci' ':!.github' ':!sdk/bench' ':!tools/figures' ':!tools/pgo'
    git ls-files --cached --others --exclude-standard -- "$@" | sed 's/^/:!/'
}

# product_and PATHSPEC...: prints the inputs of a check that builds the product and uses these files.
product_and() {
    printf '%s\n' ':!docs' ':!*.md'
    without examples packaging sdk tools "$rust_tests" "${@/#/:!}"
}

# code_and_pages PATHSPEC...: prints the inputs of a check that runs the commands of these pages.
code_and_pages() { without docs '*.md' packaging/pgo "$rust_tests" "${@/#/:!}"; }

# other_inputs CHECK: prints the inputs that are not files. The release check redefines it.
other_inputs() { :; }

# Prints what any check can depend on besides the repository: the toolchains, the system and the environment.
describe_machine() {
    rustc -vV && go version && node --version && java -version 2>&1 && python3 --version && uname -srm
    ! command -v dpkg-query >/dev/null || dpkg-query --show
    # The wrapper's path differs between clones.
    env -u RUSTC_WORKSPACE_WRAPPER | grep -E '^(BATON|CARGO|RUST|GO|HELM_|PYTHON)' | sort
}

# hash_inputs CHECK: prints a hash of the check's inputs in the working tree, including uncommitted changes.
hash_inputs() (
    set -e
    GIT_INDEX_FILE=$(mktemp -u)
    export GIT_INDEX_FILE
    trap 'rm -f "$GIT_INDEX_FILE"' EXIT
    git read-tree HEAD
    git add --all
    mapfile -t pathspecs < <(inputs "$1")
    {
        echo "$1"
        describe_machine
        other_inputs "$1"
        git ls-files --stage -- .ci ':!.ci/extended' ':!.ci/release-check'
        git ls-files --stage -- "${pathspecs[@]}"
    } | sha256sum | cut -c -32
)

declare -A input_hashes=()

# remember_inputs CHECK...: allows these checks to be skipped. Call it before building, so that the hashes describe what was built.
remember_inputs() {
    local check
    for check; do input_hashes[$check]=$(hash_inputs "$check"); done
}

describe_run() { echo "$(date -u '+%F %R UTC') at $(git describe --always --dirty)"; }

# unless_passed CHECK: runs a function or script, unless it has passed with the same inputs.
unless_passed() {
    local hash=${input_hashes[$1]-}
    local record=$tools/passed/$hash
    if [ -n "$hash" ] && [ -s "$record" ]; then
        echo "== skipped $1: its inputs (hash $hash) passed on $(cat "$record")"
        record_step "$1" skipped 0 0
        return
    fi
    timed "$1"
    # If a file was edited meanwhile, it is unknown which version passed.
    if [ -n "$hash" ] && [ "$hash" = "$(hash_inputs "$1")" ]; then
        mkdir -p "$tools/passed"
        describe_run >"$record"
    fi
}

dependencies=$tools/dependencies

# Gives a fresh clone the third-party crates that an earlier run compiled. Cargo rebuilds those that no longer match.
restore_dependencies() {
    [ ! -e target/debug ] && [ -d "$dependencies/debug" ] || return 0
    mkdir -p target
    flock "$dependencies.lock" cp -a "$dependencies/debug" "target/debug.$$"
    mv -T "target/debug.$$" target/debug
}

# save_dependencies STAGE: saves the compiled third-party crates, unless the cache has those of this stage.
# The workspace's own crates are not saved: Cargo judges them by modification time, which means nothing in another clone.
save_dependencies() {
    local version copy=target/dependencies.$$
    version=$({ rustc -vV && cat Cargo.lock Cargo.toml .cargo/config.toml; } | sha256sum)
    ! grep -qsxF "$version $1" "$dependencies/version" || return 0
    # The layout below target/debug is private to Cargo, so copy all of it and let Cargo clean up.
    mkdir -p "$copy"
    cp -al target/debug "$copy"
    # Cargo cleans only a directory with this tag.
    echo 'Signature: 8a477f597d28d172789f06886806bc55' >"$copy/CACHEDIR.TAG"
    # The programs, the packages and Cargo's lock files.
    find "$copy/debug" -maxdepth 1 -type f -delete
    cargo clean --quiet --workspace --target-dir "$copy"
    grep -sF "$version " "$dependencies/version" >"$copy/version" || :
    echo "$version $1" >>"$copy/version"
    cp -a "$copy" "$dependencies.$$"
    rm -rf "$copy"
    # Another clone's gate may be restoring or saving.
    { flock 9 && rm -rf "$dependencies" && mv -T "$dependencies.$$" "$dependencies"; } 9>"$dependencies.lock"
}
