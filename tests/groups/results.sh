#!/bin/bash
# The groups' last results on this machine, and the order that follows from them. deploy/test.sh sources this file.
#
# Each group has a file with one line: the result, the commit, the time of its end, and its seconds.
# shellcheck disable=SC2154 # deploy/test.sh sets `table` and `all`.
set -euo pipefail

results=$(tests/cache.sh)/results
counts=normal
[ -z "${MUSTER_TEST_LONG-}" ] || counts=full
mkdir -p "$results/normal" "$results/full"

commit=unknown commit_number=0
if head=$(git rev-parse --verify --quiet HEAD 2>/dev/null); then
    commit=${head:0:8} commit_number=$((16#${head:0:7}))
    # A result for uncommitted changes counts only for the same changes.
    if [ -n "$(git status --porcelain)" ]; then
        changes=$({ git diff HEAD && git ls-files -z --others --exclude-standard | xargs -0r sha256sum; } 2>&1 | sha256sum) || true
        commit+=+${changes:0:4}
    fi
fi

# Sets last_result, last_commit, last_time and last_seconds from a file.
read_result() {
    read -r last_result last_commit last_time last_seconds 2>/dev/null <"$results/$1" || true
    if [ ! -e "$results/$1" ] || [[ ! "${last_time-} ${last_seconds-}" =~ ^[0-9]+\ [0-9]+$ ]]; then
        last_result=- last_commit=- last_time=0 last_seconds=0
    fi
}

# record GROUP RESULT BEGAN
record() {
    local now
    now=$(date +%s)
    echo "$2 $commit $now $((now - $3))" >"$results/$counts/$1"
}

minutes_of() {
    awk -v name="$1" '$1 == "group" && $2 == name { print $3 }' "$table"
}

# Converts minutes of the table to seconds. They are longer if the group quick was slower here than the table says.
seconds_here() {
    local percent
    read_result normal/quick
    percent=$((last_seconds * 100 / ($(minutes_of quick) * 60)))
    if [ "$last_result" = failed ] || [ $percent -lt 100 ]; then percent=100; fi
    echo $(($1 * 60 * percent / 100))
}

# Prints the groups that have not passed on this commit: those that failed, those that never ran, and then the oldest.
# Among equals, the commit picks where to begin.
due_groups() {
    local index turn
    for index in "${!all[@]}"; do
        read_result "$counts/${all[index]}"
        if [ "$last_result $last_commit" = "passed $commit" ] && [ "$commit" != unknown ]; then continue; fi
        if [ "$last_result" = failed ]; then turn=-1; else turn=$last_time; fi
        echo "$turn $(((index + commit_number) % ${#all[@]})) ${all[index]}"
    done | sort -k1,1n -k2,2n | cut -d' ' -f3
}

show_results() {
    local group format='%-20s %-10s %-14s %-16s %s\n' ended minutes
    # shellcheck disable=SC2059
    printf "$format" GROUP RESULT COMMIT ENDED MINUTES
    for group; do
        read_result "$counts/$group"
        ended=- minutes=-
        if [ "$last_time" != 0 ]; then
            printf -v ended '%(%F %R)T' "$last_time"
            minutes=$((last_seconds / 60)).$((last_seconds % 60 / 6))
        fi
        # shellcheck disable=SC2059
        printf "$format" "$group" "$last_result" "$last_commit" "$ended" "$minutes"
    done
}

describe_groups() {
    awk '
        function finish() { if (needs != "") printf "%29sneeds:%s\n", "", needs }
        BEGIN { printf "%-20s %7s %s\n", "GROUP", "MINUTES", "SUBJECT" }
        $1 == "group" { finish(); name = $2; minutes = $3; needs = $1 = $2 = $3 = ""; printf "%-20s %7s %s\n", name, minutes, substr($0, 4) }
        $1 == "needs" { for (i = 2; i <= NF; i++) if (!seen[name, $i]++) needs = needs " " $i }
        END { finish() }
    ' "$table"
}

# Names the groups other than these, each with its number of tests.
show_left_out() {
    local group count others=()
    for group in "${all[@]}"; do
        [[ " $* " != *" $group "* ]] || continue
        count=$(grep -cE "^$group"$'\t(test|run)\t' "$MUSTER_TEST_PLAN") || true
        others+=("$group ($count)")
    done
    [ -n "${others[*]}" ] || return 0
    printf '\nThese groups were left out, with so many tests each. deploy/test.sh --list describes them.\n'
    echo "${others[*]}" | sed 's/ (/_(/g' | fold -sw 120 | sed 's/_(/ (/g; s/ $//'
}
