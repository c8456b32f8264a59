#!/bin/bash
# Runs groups of tests, after installing what they need. tests/groups/table.txt defines the groups.
#
#   deploy/test.sh                 the group quick
#   deploy/test.sh GROUP...        these groups
#   deploy/test.sh --list          shows the groups and their last results
#   deploy/test.sh --due MINUTES   the groups that have waited longest, as far as they fit into that time
#   deploy/test.sh --long          every group that has not passed on this commit, with full counts
#   deploy/test.sh --labs          the modules named `labs`
#   deploy/test.sh --kvm           the groups on emulated hosts with KVM
#
#   --only REGEX    only the tests whose names match; without a group, those of all groups
#   --full-counts   all seeds, kills and rounds
set -euo pipefail
cd "$(dirname "$0")/.."
table=tests/groups/table.txt
# A group that hangs is stopped this long after the end of --due.
grace_s=900

usage() {
    echo "deploy/test.sh: $1" >&2
    sed -n 's/^#   /  /p' deploy/test.sh >&2
    exit 2
}

mapfile -t all < <(awk '$1 == "group" { print $2 }' $table)
groups=() mode='' only='' deadline=''
while [ $# -gt 0 ]; do
    case $1 in
    --list) mode=list ;;
    --due)
        [[ ${2-} =~ ^(0|[1-9][0-9]{0,5})$ ]] || usage "--due needs a number of minutes, not \"${2-}\""
        mode=due deadline=$(($(date +%s) + $2 * 60))
        shift
        ;;
    --long) mode=due && export MUSTER_TEST_LONG=1 ;;
    --labs) only='::labs::|quickstart-image' ;;
    --kvm) for group in "${all[@]}"; do [[ $group != kvm* ]] || groups+=("$group"); done ;;
    --only)
        [ -n "${2-}" ] || usage "--only needs a part of a test's name"
        only=$2
        shift
        ;;
    --full-counts) export MUSTER_TEST_LONG=1 ;;
    -h | --help) sed -n 's/^#   /  /p' deploy/test.sh && exit ;;
    *)
        printf '%s\n' "${all[@]}" | grep -Fx -- "$1" >/dev/null || usage "there is no group or option \"$1\"; see --list"
        groups+=("$1")
        ;;
    esac
    shift
done
if [ -n "$mode" ] && [ -n "${groups[*]}$only" ]; then usage "--list, --due and --long choose the tests themselves"; fi
[ -z "${MUSTER_TEST_LONG-}" ] || export NEXTEST_PROFILE=long

# shellcheck source=tests/groups/results.sh
. tests/groups/results.sh
[[ ${MUSTER_SEED:-0} =~ ^(0|[1-9][0-9]{0,8})$ ]] || usage "MUSTER_SEED needs a number of up to nine digits, not \"$MUSTER_SEED\""
export MUSTER_SEED=${MUSTER_SEED:-$commit_number}
if [ "$mode" = list ]; then
    describe_groups
    echo
    show_results "${all[@]}"
    exit
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

# One build for all groups: the programs that the black-box tests run, and the tests, with the same features.
deploy/prepare.sh
# shellcheck source=deploy/build-env.sh
. deploy/build-env.sh
cargo build --workspace --all-targets
tests/groups/list.sh >"$work/tests"
# tests/it/tidy/groups.rs checks this file.
export MUSTER_TEST_PLAN=$work/plan
awk -v seed="$MUSTER_SEED" -f tests/groups/plan.awk $table "$work/tests" >"$MUSTER_TEST_PLAN"

kinds="test|run|inside${MUSTER_TEST_LONG:+|full}"
if [ "$mode" = due ]; then
    mapfile -t groups < <(due_groups)
elif [ -z "${groups[*]}" ] && [ -z "$only" ]; then
    groups=(quick)
fi
# Among all groups, a picked test would run twice.
if [ -z "${groups[*]}" ] && [ -n "$only" ]; then groups=("${all[@]}"); else kinds+='|one'; fi

# Tells whether work that takes these minutes by the table would end by the deadline.
fits() {
    [ -z "$deadline" ] || [ $(($(date +%s) + $(seconds_here "$1"))) -le "$deadline" ]
}

status=0 ran=()
[ -z "$deadline" ] || export MUSTER_TEST_STOP=$((deadline + grace_s))
for group in "${groups[@]}"; do
    rows=$work/$group.rows
    ONLY=$only awk -F'\t' -v group="$group" -v kinds="^($kinds)\$" \
        '$1 == group && $2 ~ kinds && ($2 == "inside" || $4 ~ ENVIRON["ONLY"])' "$MUSTER_TEST_PLAN" >"$rows"
    grep -qv $'\tinside\t' "$rows" || continue
    mapfile -t needs < <(cut -f3 "$rows" | xargs -rn1 | awk '!seen[$0]++')
    preparation=$(tests/groups/prepare.sh --minutes "${needs[@]}")
    if ! fits $((preparation + $(minutes_of "$group"))); then
        # Otherwise a group that takes long to prepare would never get its turn.
        if [ "$group" != "${groups[0]}" ] || [ "$preparation" = 0 ] || ! fits "$preparation"; then continue; fi
        echo "=== preparing $group"
        timeout --foreground $((MUSTER_TEST_STOP - $(date +%s))) tests/groups/prepare.sh "${needs[@]}" || status=1
        fits "$(minutes_of "$group")" || continue
    fi

    echo "=== $group, with seed $MUSTER_SEED"
    touch "$rows.not-run" "$rows.replay"
    began=$(date +%s) result=passed
    tests/groups/run.sh "$group" "$rows" || result=failed status=1
    if [ $result = passed ] && [ -s "$rows.not-run" ]; then result=incomplete; fi
    [ -n "$only" ] || record "$group" $result "$began"
    ran+=("$group")
done

if [ -n "$only" ] && [ -z "${ran[*]}" ]; then usage "no test matches \"$only\""; fi
echo
if [ "$mode" = due ]; then
    show_results "${all[@]}"
elif [ -z "$only" ]; then
    show_results "${ran[@]}"
    show_left_out "${ran[@]}"
fi
if [ -n "${ran[*]}" ]; then
    sort -u "$work"/*.not-run | sed -e 's/^/- /' -e '1i\\nThis machine could not run:'
    cat "$work"/*.replay | sed '1i\\nTo replay the failures:'
fi
exit $status
