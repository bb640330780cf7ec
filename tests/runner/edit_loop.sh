# Part of tests/run: the commands `changed`, `failed` and `repeat`.

# Prints the tests for the file $1, each as TARGET or TARGET=FILTER. They are a sample: only the full
# tier covers everything that a change can break.
tests_of() {
    local module
    if [[ $1 == src/*/* && $1 != src/@(manual|build)/* ]]; then
        module=$(dirname "${1#src/}" | cut -d/ -f1-3)
        echo "mayfly=${module//\//::}::"
    fi
    case $1 in
    src/manual/* | tests/docs/*) echo coverage ;;
    *.md) ;;
    src/build/* | src/engine/script/*) echo mayfly=engine::script:: formats cluster=scripts:: ;;
    src/engine/*) echo mayfly=conformance:: formats coverage ;;
    src/snapshot/* | src/node/cluster/snapshots/*) echo formats cluster=snapshot::folded ;;
    src/raft/slow/*) echo raft_sim=slow:: mayfly=node::roles::cores:: cluster=slow_members:: ;;
    src/raft/* | tests/consensus/*) echo raft_scenarios raft_script raft_sim=all_scenarios ;;
    src/shard/*) echo shard_model cluster=shards::migration ;;
    src/node/sharding/* | src/cli/@(shard|job)/*) echo cluster=shards::{migration,reshard,start} ;;
    src/node/roles/net/* | src/net/*) echo cluster={protocol,pipelines,replies,links}:: ;;
    src/node/@(commands|shared/session)/*) echo coverage cluster={clients,transactions}::folded ;;
    src/node/@(roles|shared)/*)
        echo mayfly=node::roles::cores:: cluster={failover,blocking,slow_requests}:: ;;
    src/node/cluster/*) echo cluster={bootstrap,stop,recovery}:: ;;
    src/node/memory/*) echo cluster={backstop,node_limit}:: ;;
    src/node/redis/* | src/backup/* | src/cli/@(backup|import|restore)/*)
        echo cluster=data::{import,backup,restore} ;;
    src/@(cli|config)/* | src/main.rs | tests/cluster/cli.rs) echo cli coverage ;;
    src/*/*) ;;
    src/* | Cargo.*) echo mayfly ;;
    tests/cluster/@(access_control|monitoring)/*) cut -d/ -f3 <<<"$1" ;;
    tests/cluster/*/*) echo "cluster=$(cut -d/ -f3 <<<"$1")::" ;;
    tests/upgrade/formats/*) echo formats ;;
    loadgen/*) echo mayfly_loadgen ;;
    esac
}

# Runs those of the filters $2... that match tests of the target $1, or without any, all its tests.
# Servers are of the `quick` profile, unless MAYFLY_BIN is set.
run_quickly() {
    local target=$1 program filter matching=() options=()
    program=$(built "$target" executable) || return
    for filter in "${@:2}"; do ! has_test "$program" "$filter" || matching+=("$filter"); done
    [[ $# -eq 1 || ${#matching[@]} -gt 0 ]] || return 0
    if [[ $target != @(mayfly*|raft_*|shard_model|formats|coverage|cli|tidy) ]]; then
        [ -n "${MAYFLY_BIN:-}" ] || cargo build --profile quick --bins || return
        export MAYFLY_BIN=${MAYFLY_BIN:-$PWD/target/quick/mayfly}
        export MAYFLY_PYTHON=$PWD/target/python/bin/python3
    fi
    [ "$target" != cluster ] || options=(--test-threads=64)
    run_tests "$target" "${options[@]}" "${matching[@]}"
}

quick_suite() { step "quick-$1" run_quickly "$@"; }

test_changed() {
    local files file tests target filters
    files=$(git diff --name-only "$1" -- && git ls-files --others --exclude-standard)
    [ -n "$files" ] || fail "nothing differs from $1; name an earlier commit"
    tests=$(while read -r file; do tests_of "$file"; done <<<"$files" | tr ' ' '\n' | sort -u)
    quick_suite tidy
    for target in $(cut -d= -f1 <<<"$tests" | sort -u); do
        mapfile -t filters < <(sed -n "s/^$target=//p" <<<"$tests")
        ! grep -qx "$target" <<<"$tests" || filters=()
        quick_suite "$target" "${filters[@]}"
    done
}

repeat_tests() {
    local round target program targets=()
    for target in ${3:-mayfly cluster}; do
        program=$(built "$target" executable)
        ! has_test "$program" "$2" || targets+=("$target")
    done
    [ ${#targets[@]} -gt 0 ] || fail "no test matches the filter $2"
    for round in $(seq "$1"); do
        say "round $round of $1"
        for target in "${targets[@]}"; do quick_suite "$target" "$2"; done
        ! grep -q ^FAILED $results || break
    done
}

# Chooses the steps that failed in the last run, and their failed tests.
recall_failures() {
    local name
    [ -f $results ] || fail "there is no earlier run"
    [ ! -f $logs/passed ] || { say "nothing failed in the last run"; exit 0; }
    chosen=$(awk '$1 == "FAILED" { printf "%s ", $NF }' $results)
    [ -n "$chosen" ] || fail "the last run did not pass, but names no failed step; run it again"
    for name in $chosen; do
        [ -f "$logs/$name.log" ] || fail "the last run ended at its $name; run it again"
        [[ $name != fresh-* ]] || fail "the end of $logs/$name.log says how to repeat its seed"
        # The test harness lists them at the end.
        failed_tests[$name]=$(sed -nE \
            '/^failures:$/,/^test result:/s/^    ([a-z][a-z0-9_:]*)$/\1/p' "$logs/$name.log")
        [[ $name != quick-* || -n ${failed_tests[$name]} ]] ||
            fail "$name named no failed test; run the last command again"
    done
    [[ $chosen == quick-* ]] || tier=full
}
