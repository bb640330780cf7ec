# Part of tests/run: the summary and the verdict.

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

# Prints the lines with the label $1 of tests/support/skip.rs.
reports() { grep -ahso "$1: .*" "$logs"/*.log || true; }

print_costs() {
    say "the most expensive tests of servers, in seconds of the whole machine:"
    awk '{ cost[$2] += $1 } END { for (it in cost) printf "%6.1f  %s\n", cost[it], it }' \
        $logs/costs.txt | sort -rn | sed -n 1,20p
}

# An overrun is no failure, because machines differ in speed. With $1, every step needs a budget.
print_overruns() {
    awk -v is_complete="$1" '
        function seconds(time, parts) { split(time, parts, ":"); return parts[1] * 60 + parts[2] }
        NR == FNR { if (/^[a-z]/) budget[$1] = $2; next }
        { total += seconds($7) }
        !($8 in budget) { if (is_complete) print "NO BUDGET: " $8; next }
        seconds($7) > seconds(budget[$8]) {
            print "OVER BUDGET: " $8 " took " $7 " of CPU time, and has " budget[$8]
        }
        END { printf "CPU time of all steps: %d:%02d\n", total / 60, total % 60 }
    ' $budgets $results
}

# Prints what a run that passes has not shown.
print_gaps() {
    say "excused deviations: $(reports EXCUSED | wc -l)"
    reports EXCUSED | cut -d: -f2 | sort | uniq -c
    say "skipped tests: $(reports SKIPPED | sort -u | wc -l)"
    reports SKIPPED | sort -u
    say "optional checks that did not run: $(reports 'NOT RUN' | sort -u | wc -l)"
    reports 'NOT RUN' | sort -u
    if [ -n "$1" ]; then
        say "steps of the long tier that did not run: ${#long_steps[@]} (${long_steps[*]})"
    else
        say "only the steps above ran; \`tests/run full\` and \`tests/run long\` have all tests"
    fi
}

# The failures may be far up in the output.
repeat_failures() {
    local failures
    failures=$(cat "$logs"/*.log 2>/dev/null | sed -n '/^failures:$/,/^test result:/p' || true)
    grep -a -A 8 ' panicked at ' <<<"$failures" | cut -c -400 | head -60 || true
    grep -aE '^(---- |run-queue delay: )' <<<"$failures" | head -60 || true
    grep -asE '^test .* FAILED$|: failed: |^(FAIL|ERROR): ' "$logs"/*.log || true
}

# Prints the summary, and exits with the status of the whole run.
finish() {
    local status=$? leftovers pid name is_complete=
    # After an interruption, the background jobs must not start their next steps.
    for pid in $(jobs -pr); do kill "$pid" 2>/dev/null || true; done
    leftovers=$(leftover_processes)
    [[ $tier != @(full|ci) || -n $chosen ]] || is_complete=yes
    [[ ! -s $logs/costs.txt || $tier == repeat ]] || print_costs
    say "steps:"
    cat $results
    print_overruns "$is_complete"
    print_gaps "$is_complete"
    for name in $chosen; do
        grep -q " $name\$" $results || { status=1; say "no step named $name has run"; }
    done
    if grep -q ^FAILED $results; then
        status=1
        repeat_failures
    fi
    if [ -n "$leftovers" ]; then
        [ $status -ne 0 ] || status=1
        say "killing processes that were left running:"
        printf '%s\n' "$leftovers"
        for pid in $(printf '%s\n' "$leftovers" | cut -d' ' -f1); do
            kill -KILL "$pid" 2>/dev/null || true
        done
    fi
    if [[ -n ${CI:-} && -n $(reports SKIPPED) ]]; then
        status=1
        say "tests were skipped, which is an error when CI is set"
    fi
    rm -f $logs/pid
    [ $status -eq 0 ] || { say "FAILED after $(minutes $SECONDS)"; exit $status; }
    : >$logs/passed
    say "PASSED in $(minutes $SECONDS)"
}
