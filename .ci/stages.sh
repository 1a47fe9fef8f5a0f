# Runs stages, counts their results and reports them, for `.ci/run` and `.ci/long`.

. .ci/tools.sh
export CARGO_TERM_COLOR=never
export RUST_TEST_THREADS="${RUST_TEST_THREADS:-4}"
mkdir -p "$CARGO_TARGET_DIR"
scratch="$(mktemp -d)"
trap 'stop_postgres; rm -rf "$scratch"' EXIT
touch "$scratch"/{stages,failures,skipped}
. .ci/postgres.sh

# A test that `cargo test` ignores gives a reason, and the words before the reason's colon are its group. A group that is not
# listed here would run nowhere, which fails both runs.
groups_of_gate=("needs PostgreSQL" "needs PostgreSQL 18" "needs clients" "needs root")
groups_of_long=("slow" "slow, with PostgreSQL" "kill points" "needs the previous release" "needs older readers"
    "needs Zabbix" "needs dbt" "needs Prometheus' scripts" "needs PostgreSQL's specs" "needs PostGIS"
    "needs TimescaleDB" "needs multi-node" "injected bugs" "soak")
groups_by_hand=("by hand")

# finish NAME STARTED PASSED FAILED: notes a stage's result in a file, so that stages can run side by side.
finish() {
    [ "$4" -eq 0 ] || printf '== %s FAILED\n' "$1"
    printf '%s %s %s %s\n' "$3" "$4" "$((SECONDS - $2))" "$1" >>"$scratch/stages"
}

# fail NAME MESSAGE: counts a stage that could not run. The report repeats the message.
fail() {
    echo "$2" | tee -a "$scratch/failures"
    finish "$1" "$SECONDS" 0 1
}

# need TOOL...: counts a failure unless all are there. Only CI installs them unasked.
need() {
    local absent
    [ -z "${CI:-}" ] || timeout 30m .ci/install "$@" || true
    absent="$(lacking "$@")"
    [ -n "$absent" ] || return 0
    fail "finding the tools" "Some checks cannot run, because tools are missing or out of date. To get them, run: .ci/install $absent"
    return 1
}

# step NAME MINUTES COMMAND...: runs the command within a time limit; its exit code counts as one check.
step() {
    local name="$1" minutes="$2" started="$SECONDS"
    shift 2
    printf '\n== %s\n' "$name"
    if timeout --kill-after=30 "${minutes}m" "$@"; then finish "$name" "$started" 1 0; else finish "$name" "$started" 0 1; fi
}

# tests NAME MINUTES COMMAND...: as step, but counts what the test harness counted. A run that fails without a failed
# test (it did not compile, it was stopped), or that runs no test, is one failure.
tests() {
    local name="$1" minutes="$2" started="$SECONDS" status=0 log ok bad replay
    shift 2
    log="$(mktemp -p "$scratch")"
    printf '\n== %s\n' "$name"
    timeout --kill-after=30 "${minutes}m" "$@" 2>&1 | tee "$log" | without_empty_runs || status=$?
    ok="$(awk '/^test result:/ { sum += $4 } END { print sum + 0 }' "$log")"
    bad="$(awk '/^test result:/ { sum += $6 } END { print sum + 0 }' "$log")"
    if { [ "$status" -ne 0 ] || [ "$ok" -eq 0 ]; } && [ "$bad" -eq 0 ]; then
        bad=1
    fi
    sed -n '/^failures:$/,/^test result:/p' "$log" | cut -c1-500 >>"$scratch/failures"
    replay="${SERIATIM_BINARY:+SERIATIM_BINARY=$SERIATIM_BINARY }"
    replay+="${SERIATIM_TEST_THRESHOLDS:+SERIATIM_TEST_THRESHOLDS=$SERIATIM_TEST_THRESHOLDS }${replay_with:-}"
    sed -n "s|^---- \(.*\) stdout ----\$|${replay}cargo test --workspace -- --include-ignored --exact \1|p" "$log" >>"$scratch/replays"
    [ "$bad" -eq 0 ] || panics "$log" >>"$scratch/panics"
    finish "$name" "$started" "$ok" "$bad"
}

# A filter matches nothing in most test binaries.
without_empty_runs() {
    sed -u '/^running 0 tests$/,/^test result:/d' | cat -s
}

# panics LOG: the place of each panic, and the first three lines of its message.
panics() {
    awk '/panicked at/ { left = 4 } /^(note: run with|stack backtrace:|$)/ { left = 0 } left-- > 0 { print substr($0, 1, 240) }' "$1"
}

# Writes a line `TEST GROUP` for each ignored test. The harness prints a reason only when it is asked to run that test.
find_ignored() {
    local names unknown
    mapfile -t names < <(cargo test --workspace --tests -- --list --ignored 2>/dev/null | sed -n 's/: test$//p')
    cargo test --workspace --tests -- --exact no_test "${names[@]}" 2>/dev/null |
        sed -n 's/^test \([^ ]*\) \.\.\. ignored,\? \?\([^:]*\).*/\1 \2/p' >"$scratch/ignored" ||
        { finish "listing the ignored tests" "$SECONDS" 0 1; report; exit 1; }
    unknown="$(cut -d' ' -f2- "$scratch/ignored" |
        grep -vxFf <(printf '%s\n' "${groups_of_gate[@]}" "${groups_of_long[@]}" "${groups_by_hand[@]}") | sed 's/^/no stage runs: /' || true)"
    [ -z "$unknown" ] || printf '%s\n' "$unknown" | tee -a "$scratch/failures"
    step "every ignored test has a stage" 1 test -z "$unknown"
}

# members GROUP: the names of its tests.
members() {
    awk -v group="$1" 'substr($0, length($1) + 2) == group { print $1 }' "$scratch/ignored"
}

# group GROUP MINUTES COMMAND...: runs the group's tests with a command that takes the harness' arguments.
group() {
    local names
    mapfile -t names < <(members "$1")
    # Without any name, the harness would run all tests.
    tests "$@" --ignored --exact no_test "${names[@]}"
}

# skip GROUP...: reports that their tests were left out on purpose.
skip() {
    local name
    for name in "$@"; do members "$name" | sed "s/\$/ ($name)/" >>"$scratch/skipped"; done
}

# lacks_root TEST: whether the test needs root, and this user is another.
lacks_root() {
    [ "$(id -u)" -ne 0 ] && grep -qxF "$1 needs root" "$scratch/ignored"
}

failures_count() {
    awk '{ failed += $2 } END { print failed + 0 }' "$scratch/stages"
}

# Prints the failures once more, because the middle of a long log is often cut. Its last line is `N passed, N failed, N skipped`.
report() {
    local seconds name
    printf '\n== skipped\n'
    cat "$scratch/skipped"
    head -n 200 "$scratch/failures"
    printf '\n== times\n'
    while read -r _ _ seconds name; do
        printf '%3d:%02d  %s\n' "$((seconds / 60))" "$((seconds % 60))" "$name"
    done <"$scratch/stages"
    printf '%3d:%02d  in all\n' "$((SECONDS / 60))" "$((SECONDS % 60))"
    if [ -s "$scratch/panics" ]; then
        printf '\n== panics\n'
        head -n 40 "$scratch/panics"
    fi
    if [ -s "$scratch/replays" ]; then
        printf '\n== to replay, with SERIATIM_REFERENCE for a comparison with PostgreSQL, and any seed that the test has printed\n'
        head -n 20 "$scratch/replays"
    fi
    awk -v skipped="$(wc -l <"$scratch/skipped")" '{ passed += $1; failed += $2 }
        END { printf "\n%d passed, %d failed, %d skipped\n", passed, failed, skipped; exit failed > 0 }' "$scratch/stages"
}
