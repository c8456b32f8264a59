#!/bin/bash
# Runs one group for deploy/test.sh: run.sh GROUP ROWS, where the file ROWS has the group's lines from plan.awk.
#
# It adds what it could not run to the file ROWS.not-run, and a command that replays each failure to ROWS.replay.
set -euo pipefail
cd "$(dirname "$0")/../.."
group=$1 rows=$2
junit=${CARGO_TARGET_DIR:-target}/nextest/${NEXTEST_PROFILE:-default}/junit.xml
replay="MUSTER_SEED=$MUSTER_SEED deploy/test.sh ${MUSTER_TEST_LONG:+--full-counts }$group"
# Tests add to that file too (tests/it/harness/tools.rs), unless they are to fail.
[ "${MUSTER_NOT_RUN-}" = fail ] || export MUSTER_NOT_RUN=$rows.not-run
status=0

texts() {
    awk -F'\t' -v kinds="^($1)\$" '$2 ~ kinds { print $4 }' "$rows"
}

# Stops a command at the time in MUSTER_TEST_STOP, if that is set.
limited() {
    if [ -z "${MUSTER_TEST_STOP-}" ]; then
        "$@"
        return
    fi
    local seconds=$((MUSTER_TEST_STOP - $(date +%s)))
    timeout --verbose --foreground --kill-after=60 "$((seconds > 0 ? seconds : 1))" "$@"
}

leave_out() {
    awk -F'\t' -v need="$1" -v reason="$2" -v report="$rows.not-run" '
        index(" " $3 " ", " " need " ") == 0 { print; next }
        $2 == "test" || $2 == "one" { count++ }
        $2 == "run" || $2 == "full" { print $4 ": this needs " reason >>report }
        END { if (count) print count " of the tests in " $1 ": they need " reason >>report }
    ' "$rows" >"$rows.left"
    mv "$rows.left" "$rows"
}

with_nextest() {
    rm -f "$junit"
    limited "${inside[@]}" cargo nextest run --workspace -- --exact "$@" || status=1
    [ -e "$junit" ] || return 0
    awk -F'"' '/<testcase / { name = $2 } /<(failure|error)[ >\/]/ { print name }' "$junit" >"$rows.failed"
    # Each name with the start of its panic message, since a truncated log may lack the failed attempt.
    awk -F'"' -v replay="$replay" '
        /<testcase / { name = $2 }
        /<flakyFailure/ { print replay " --only " name "  # passed only when retried"; left = 12; sub(/^[^>]*>/, "") }
        /^stack backtrace:/ { left = 0 }
        left-- > 0 { if (sub(/<\/flakyFailure>/, "")) left = 0; print "    # " substr($0, 1, 200) }
    ' "$junit" >>"$rows.replay"
}

with_cargo() {
    # As in .config/nextest.toml, most tests wait rather than compute.
    RUST_TEST_THREADS=${RUST_TEST_THREADS:-6} limited "${inside[@]}" cargo test --quiet --workspace --tests --no-fail-fast \
        -- --exact "$@" 2>&1 | tee "$rows.log" || status=1
    sed -n 's/^---- \(.*\) stdout ----$/\1/p' "$rows.log" | sort -u >"$rows.failed"
}

# shellcheck disable=SC2046 # It is a list.
limited tests/groups/prepare.sh $(cut -f3 "$rows" | xargs -n1 | awk '!seen[$0]++') >"$rows.unmet" || {
    echo "$replay  # its preparation has failed" >>"$rows.replay"
    exit 1
}
while read -r need reason; do leave_out "${need%:}" "$reason"; done <"$rows.unmet"
if [ "$MUSTER_NOT_RUN" = fail ] && [ -s "$rows.not-run" ]; then status=1; fi

mapfile -t commands < <(texts 'run|full')
for command in "${commands[@]}"; do
    echo "--- $command"
    limited bash -ec "$command" || {
        status=1
        echo "$replay  # $command" >>"$rows.replay"
    }
done

read -ra inside <<<"$(texts inside)"
mapfile -t names < <(texts 'test|one' | sed 's|^[^:]*/[^:]*:||' | sort -u)
if [ ${#names[@]} -gt 0 ]; then
    : >"$rows.failed"
    if cargo nextest --version >/dev/null 2>&1; then with_nextest "${names[@]}"; else with_cargo "${names[@]}"; fi
    sed "s|^|$replay --only |" "$rows.failed" >>"$rows.replay"
fi
if [ "$status" != 0 ] && [ ! -s "$rows.replay" ]; then echo "$replay" >>"$rows.replay"; fi
exit "$status"
