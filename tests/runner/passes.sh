# Part of tests/run: lets CI omit a slow step that has already passed with the same sources.

# One line per step: its name, and the digest of its sources when it last passed.
passes=tests/runner/passes.txt

# By step: the code that it tests, and its own files. The steps that always run have no entry.
consensus_sources="src/raft src/shard src/limits.rs tests/consensus"
declare -A sources=(
    [mutants]="$consensus_sources tests/support/mutants"
    [raft_model]=$consensus_sources
    [raft_sim]="$consensus_sources src/snapshot src/node/apply_role"
    [long-simulation]="$consensus_sources src/snapshot src/node/apply_role"
    [controls]="src/raft tests/cluster/history"
    [memcheck-scripts]="src/build src/sys src/engine/script tests/memcheck"
    [kubernetes]="src/backup src/cold_start src/config src/node/bootstrap src/node/lifecycle
        src/manual/kubernetes.md tuning/container tuning/kubernetes tests/deploy"
)

# By step: the digest of its sources at the start of this run.
declare -A digests

read_digests() {
    local name
    for name in "${!sources[@]}"; do
        # shellcheck disable=SC2086 # one word per path
        digests[$name]=$(find Cargo.lock ${sources[$name]} -type f -not -name '*.pyc' -print0 |
            LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum | cut -c -16) ||
            fail "cannot read the sources of the step $name; see tests/runner/passes.sh"
    done
}

has_passed() { [ -n "${digests[$1]:-}" ] && grep -qxF "$1 ${digests[$1]}" $passes; }

# A step NAME-build only prepares the step NAME.
is_omitted() { [[ $tier == ci && -z $chosen ]] && has_passed "${1%-build}"; }

# Records the steps of this run that have passed with all of their tests, and forgets failed ones.
record_passes() {
    local name
    for name in "${!digests[@]}"; do
        if grep -q "^FAILED .* $name\$" $results; then
            sed -i "/^$name /d" $passes
        elif grep -q "^ok .* $name\$" $results && ! has_passed "$name" &&
            [ -z "${failed_tests[$name]:-}" ] && ! grep -aq 'SKIPPED: ' "$logs/$name.log"; then
            sed -i "/^$name /d" $passes
            echo "$name ${digests[$name]}" >>$passes
            LC_ALL=C sort -o $passes $passes
            say "recorded the pass of $name; commit $passes"
        fi
    done
}

list_outdated_passes() {
    local name outdated=()
    for name in "${!digests[@]}"; do has_passed "$name" || outdated+=("$name"); done
    [ ${#outdated[@]} -eq 0 ] ||
        say "CI will take longer unless you first run: tests/run full ${outdated[*]}"
}
