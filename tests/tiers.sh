#!/bin/sh
# The test tiers. A test in a module named `labs`, `kvm` or `long` is in that tier, and any other test in the first.
#
#   tests/tiers.sh first|labs|kvm|long   prints the arguments that make a test runner select the tier
#   tests/tiers.sh check                 fails unless these select every test exactly once
set -eu
cd "$(dirname "$0")/.."

list() {
    cargo test --quiet --workspace --tests -- --list "$@"
}

check() {
    dir=$(mktemp -d)
    trap 'rm -rf "$dir"' EXIT
    list >"$dir/all"
    for tier in first labs kvm long; do
        # shellcheck disable=SC2046 # They are separate arguments.
        list $(tests/tiers.sh $tier) >"$dir/$tier"
        count=$(grep -c ': test$' "$dir/$tier")
        echo "$tier: $count tests"
    done
    sort -o "$dir/all" "$dir/all"
    if sort "$dir/first" "$dir/labs" "$dir/kvm" "$dir/long" | comm -3 - "$dir/all" | grep ': test$' >&2; then
        echo "These tests are not in exactly one tier." >&2
        exit 1
    fi
    if grep -E '^(labs|kvm|long)::' "$dir/all" >&2; then
        echo "These tests would run in the first tier: put their module inside that of their feature." >&2
        exit 1
    fi
}

case ${1-} in
first) echo --skip ::labs:: --skip ::kvm:: --skip ::long:: ;;
labs | kvm | long) echo "::$1::" ;;
check) check ;;
*)
    echo "usage: tests/tiers.sh first|labs|kvm|long|check" >&2
    exit 2
    ;;
esac
