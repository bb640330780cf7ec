# Part of tests/run: builds, runs and reports steps.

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
        grep -aE '^(test result: ok. [1-9]|Ran [0-9]+ test|instructions: |ok +at )' "$log" || true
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

build() { cargo test --no-run --message-format json-render-diagnostics "$@"; }

build_tests() { { build --workspace && build --workspace "$@"; } >$logs/build.json; }

# Prints the field $2 of what cargo reported about the test program of the target $1. It builds that
# program unless the run has built all of them.
built() {
    local report=$logs/build.json selection=(--workspace --test "$1") part=$logs/$BASHPID.json
    case $1 in
    mayfly*) selection=(--package "${1/_/-}" --lib) ;;
    tidy) selection=(--package tidy) ;;
    esac
    [ -s $report ] || report=$logs/build-$1.json
    [ -s "$report" ] || { build "${selection[@]}" >$part && mv $part "$report"; } || return
    grep -E "\"kind\":\[\"(test|lib)\"\][^}]*\"name\":\"$1\".*\"executable\":\"" "$report" |
        tail -1 | sed -E "s/.*\"$2\":\"([^\"]*)\".*/\1/"
}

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

# Prints the processes that have this run's id in their environment, whoever their parent is now.
leftover_processes() {
    local environment pid
    for environment in /proc/[0-9]*/environ; do
        pid=${environment#/proc/}
        pid=${pid%/environ}
        if [ "$pid" != "$$" ] && grep -qsz "^MAYFLY_TEST_RUN=$run_id\$" "$environment"; then
            printf '%s %s\n' "$pid" "$(tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline")"
        fi
    done
}

# Prints the summary, and exits with the status of the whole run.
finish() {
    local status=$? leftovers skips pid name
    # After an interruption, the background jobs must not start their next steps.
    for pid in $(jobs -pr); do kill "$pid" 2>/dev/null || true; done
    leftovers=$(leftover_processes)
    skips=$(grep -ahso 'SKIPPED: .*' "$logs"/*.log | sort -u || true)
    if [[ -s $logs/costs.txt && $tier != repeat ]]; then
        say "the most expensive tests of servers, in seconds of the whole machine:"
        awk '{ cost[$2] += $1 } END { for (it in cost) printf "%6.1f  %s\n", cost[it], it }' \
            $logs/costs.txt | sort -rn | sed -n 1,20p
    fi
    say "steps:"
    cat $results
    for name in $chosen; do
        grep -q " $name\$" $results || { status=1; say "no step named $name has run"; }
    done
    if grep -q ^FAILED $results; then
        status=1
        # The failures may be far up in the output, so repeat them.
        cat "$logs"/*.log 2>/dev/null | sed -n '/^failures:$/,/^test result:/p' |
            grep -a -A 8 ' panicked at ' | cut -c -400 | head -60 || true
        grep -asE '^test .* FAILED$|: failed: |^(FAIL|ERROR): ' "$logs"/*.log || true
    fi
    if [ -n "$leftovers" ]; then
        [ $status -ne 0 ] || status=1
        say "killing processes that were left running:"
        printf '%s\n' "$leftovers"
        for pid in $(printf '%s\n' "$leftovers" | cut -d' ' -f1); do
            kill -KILL "$pid" 2>/dev/null || true
        done
    fi
    if [ -n "$skips" ]; then
        printf '%s\n' "$skips"
        if [ -n "${CI:-}" ]; then
            status=1
            say "tests were skipped, which is an error when CI is set"
        fi
    fi
    [ $status -eq 0 ] || { say "FAILED after $(minutes $SECONDS)"; exit $status; }
    say "PASSED in $(minutes $SECONDS)"
}
