# Part of tests/run: the steps outside CI. They run only if they are chosen.

long_steps=(
    older-binaries older-releases mutants controls rare-apps large-dataset full-store
    lint-docs api memcheck-ring memcheck-scripts long-simulation rear-guard-simulation
    large-shard-models cgroup-v2 cgroup-v2-scenarios eight-cpus arm64 kubernetes
    fresh-{simulations,properties,histories,hostile,overload,everyday,differential,scenarios}
)

# Name filters for the tests of tests/apps whose clients have few users.
rare_apps=(anyevent_ dramatiq_ eredis_ huey_ perl_ redigo_ redis_lua_ tcl_ twemproxy_)

long_tier() {
    when_idle long_computations
    fresh histories hostile everyday differential scenarios
    step kubernetes tests/deploy/run kubernetes
    step cgroup-v2 in_guest 1 machines cgroup_v2::
    step cgroup-v2-scenarios scenarios_in_guest
    step eight-cpus in_guest 8 machines eight_cpus::
    step arm64 on_arm64
    clusters controls controls::patched::
    step rare-apps run_tests apps "${rare_apps[@]}"
    clusters large-dataset large_dataset::
    clusters full-store full_store::
    step memcheck-ring memcheck ring
    step memcheck-scripts memcheck scripts
    fresh simulations properties
    wait
    # These forbid reactions to slowness, so nothing else may run.
    step older-releases run_tests upgrade older
    fresh overload
}

long_computations() {
    step older-binaries run_tests upgrade older_binaries
    suite mutants
    step large-shard-models run_tests optimised-shard_model exhaustive::
    MAYFLY_SIM_STEPS=10000000 step long-simulation run_tests optimised-raft_sim all_scenarios
    MAYFLY_SIM_SEEDS=300 step rear-guard-simulation run_tests mayfly raft::rear_guard
    lint docs
    step api check_api
}

# Compares the documented API with that of the last release.
check_api() {
    local last
    last=$(tail -1 tests/upgrade/released.txt | cut -d' ' -f1)
    install semver && target/semver/bin/cargo-semver-checks semver-checks --package mayfly \
        --baseline-rev "$last" --release-type minor
}

fresh() {
    local name
    for name in "${@/#/fresh-}"; do step "$name" with_fresh_seeds "$name"; done
}

memcheck() { install valgrind && with_program mayfly tests/memcheck "$1"; }

# Runs the tests of the target $2 that match the filter $3 on an emulated machine with $1 CPUs.
in_guest() {
    local program
    install guest && program=$(built "$2" executable) && has_test "$program" "$3" &&
        tests/machines/guest --cpus "$1" "$program" --test-threads=1 "$3"
}

# The events that need the most memory. Each scenario boots a machine, which has a time limit.
scenarios_in_guest() {
    local name
    for name in shared::{split_cache,folded_store_with_leases} a_cache_of_a_gibibyte; do
        MAYFLY_SCENARIO_EVENTS=kill,backup,narrow_join,overflow,runaway_script,restore,undo \
            in_guest 1 cluster scenarios::$name || return
    done
}

on_arm64() {
    local command
    install arm64 && command=$(tests/machines/build-arm64) &&
        MAYFLY_ARM64=$command run_tests machines arm64::
}

# Runs the suites of the step $1 with one random seed after another, until its time is up.
with_fresh_seeds() {
    local seed end=$((SECONDS + ${MAYFLY_FRESH_SECONDS:-300}))
    while true; do
        seed=${MAYFLY_FRESH_SEED:-$((RANDOM << 15 | RANDOM))}
        echo "fresh seed $seed"
        export MAYFLY_{COLD_START,DIFF,EVERYDAY,FUZZ,HISTORY,HOSTILE,OVERLOAD}_SEED="$seed"
        export MAYFLY_{SATURATION,SCENARIO,SIM}_SEED="$seed" PROPTEST_RNG_SEED="$seed"
        seeded_suites "$1" ||
            { echo "FAIL: repeat with MAYFLY_FRESH_SEED=$seed tests/run long $1"; return 1; }
        [[ -z ${MAYFLY_FRESH_SEED:-} && $SECONDS -lt $end ]] || return 0
    done
}

seeded_suites() {
    local cluster=(run_tests cluster --test-threads=64)
    case ${1#fresh-} in
    simulations)
        run_tests raft_sim _every_promise queue:: slow:: --skip=reference_ &&
            run_tests raft_adversary && run_tests shard_model --skip=exhaustive:: &&
            run_tests mayfly raft::rear_guard memory::rule roles_of_any_relative_speeds
        ;;
    properties)
        run_tests fuzz_smoke && run_tests mayfly_loadgen && run_tests mayfly --skip=conformance::
        ;;
    histories) "${cluster[@]}" history:: --skip={controls,directed,qualification}:: ;;
    hostile) "${cluster[@]}" hostile:: ;;
    overload) "${cluster[@]}" overload::leaks:: saturation::exclusive:: ;;
    everyday) "${cluster[@]}" operations_and_crashes cold_start::random_histories ;;
    differential) run_tests differential answers_as replica::random:: ;;
    scenarios) "${cluster[@]}" --ignored scenarios::random ;;
    esac
}
