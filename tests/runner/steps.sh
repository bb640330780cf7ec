# Part of tests/run: builds and runs steps.

# By step: the tests to which `tests/run failed` limits it.
declare -A failed_tests

say() { printf 'tests/run: %s\n' "$*"; }
fail() { say "$*" >&2; exit 1; }
minutes() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# Runs a command, and records its result and its times as the step $1. The CPU time lacks processes
# that were orphaned. The subshell keeps it from including other steps that end meanwhile.
measure() (
    local name=$1 start=$SECONDS verdict=ok TIMEFORMAT='%0U + %0S'
    shift
    { time "$@" 2>&3 3>&-; } 3>&2 2>"$logs/$name.cpu" || verdict=FAILED
    printf '%-6s  at %5s  took %5s  CPU %5s  %s\n' $verdict "$(minutes $start)" \
        "$(minutes $((SECONDS - start)))" "$(minutes $(($(tail -1 "$logs/$name.cpu"))))" "$name" |
        tee -a $results
    [ $verdict = ok ]
)

# Runs a step that later steps depend on: its output is shown live, and a failure ends the run.
prepare() {
    say "started: $1"
    measure "$@"
}

# Runs a step with its output in a log. Prints the totals if it passes, and the log if it fails.
step() {
    local log=$logs/$1.log only=${failed_tests[$1]:-}
    [[ -z $chosen || " $chosen " == *" $1 "* ]] || return 0
    say "started: $1 (log: $log)"
    if measure "$@" >"$log" 2>&1; then
        grep -aE '^(test result: ok. [1-9]|Ran [0-9]+ test|instructions: |fresh seed |ok +at )' "$log" || true
    else
        grep -avE '^test .* (ok|has been running for over 60 seconds)$' "$log" || true
    fi
}

lint() { step "lint-$1" .ci/lint "$1"; }

# Services that a package starts are not leftovers of a test, so they must not get the run's id.
install() { env -u MAYFLY_TEST_RUN tests/install "$@"; }

is_needed() { [[ -z $chosen || $(for name in $chosen; do needs "$name"; done) == *$1* ]]; }

# Starts a function in the background, on the CPU time that nothing else wants. Its steps must not
# depend on timing, since they can stall for minutes.
when_idle() {
    {
        local pid=$BASHPID
        chrt --idle --pid 0 $pid || renice -n 19 -p $pid
        "$1"
    } &
}

# Runs two functions at the same time.
in_parallel() {
    "$1" &
    local first=$!
    "$2" &
    wait $!
    wait $first
}

in_own_network() { unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh "$@"; }

build() { cargo test --no-run --message-format json-render-diagnostics "$@"; }

build_tests() { build "$@" >>$logs/build.json; }

# The first command omits the suites with `test = false`.
build_all_tests() { build_tests --workspace --all-targets && build_tests --workspace --test '*'; }

# Prints the field $2 of what cargo reported about the test program of the target $1. It builds that
# program unless the run has. The prefix `optimised-` selects the release profile.
built() (
    local name=${1#optimised-} report=$logs/build.json part=$logs/$BASHPID.json
    local selection=(--workspace --test "$name")
    local pattern="\"kind\":\[\"(test|lib)\"\][^}]*\"name\":\"$name\".*\"executable\":\""
    case $1 in
    mayfly*) selection=(--package "${1/_/-}" --lib) ;;
    tidy) selection=(--package tidy) ;;
    # With a wrapper, cargo would not reuse the release build's library.
    optimised-*) selection+=(--release) && unset RUSTC_WORKSPACE_WRAPPER ;;
    esac
    [ "$name" = "$1" ] && grep -qsE "$pattern" $report || report=$logs/build-$1.json
    [ -s "$report" ] || { build "${selection[@]}" >$part && mv $part "$report"; } || return
    grep -E "$pattern" "$report" | tail -1 | sed -E "s/.*\"$2\":\"([^\"]*)\".*/\1/"
)

# Runs a command with the test program of the target $1 as its last argument.
with_program() {
    local program
    program=$(built "$1" executable) && "${@:2}" "$program"
}

has_test() { [[ $("$1" --list "$2") == *': test'* ]]; }

# shellcheck disable=SC2086 # one word per test
cargo_test() { cargo test --workspace --no-fail-fast -- --show-output "$@" ${only:+--exact $only}; }

# Runs the test target $1 with further arguments, of which each filter must match a test. It avoids
# `cargo test`, which would wait for the lock of any build in the background.
run_tests() {
    local program package filter
    program=$(built "$1" executable) || { say "cannot build the test target $1"; return 1; }
    package=$(dirname "$(built "$1" manifest_path)")
    shift
    # shellcheck disable=SC2086 # one word per test
    [ -z "${only:-}" ] || set -- --exact $only
    for filter in "${@#--skip=}"; do
        [[ $filter == -* ]] || has_test "$program" "$filter" ||
            { say "no test matches the filter $filter"; return 1; }
    done
    env -C "$package" CARGO_MANIFEST_DIR="$package" "$program" --show-output "$@"
}

suite() { step "$1" run_tests "$@"; }

# tests/support/permit.rs limits how many of these threads run a cluster at a time.
clusters() { step "$1" run_tests cluster --test-threads=64 "${@:2}"; }
