#!/bin/sh
# Runs the optimised simulator with its full counts. Half of the seeds are fixed, and MUSTER_SEED picks the others.
set -eu
cd "$(dirname "$0")/../.."
cargo build --quiet --release --workspace
status=0

simulate() {
    half=$(($1 / 2))
    shift
    for from in 1 $((1 + half + ${MUSTER_SEED:-0} * half)); do
        echo "sim --seeds $half --from $from $*"
        "${CARGO_TARGET_DIR:-target}/release/sim" --seeds $half --from "$from" "$@" || status=1
    done
}

simulate 100000
simulate 6000 --waits
simulate 6000 --waits --placement
simulate 1000 --storage --events 600 --faults 80 --deaths 10
simulate 1000 --storage --offsite --events 600 --faults 80 --deaths 10
simulate 10000 --recovery
exit $status
