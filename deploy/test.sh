#!/bin/sh
# Installs what the tests need and runs them. docs/development.md describes the tiers.
#
#   deploy/test.sh          the lints, and every feature at least once
#   deploy/test.sh --labs   the slow variations, in modules named `labs`, and a full Debian guest
#   deploy/test.sh --kvm    the modules named `kvm`, on two emulated Debian 13 hosts with KVM; needs root
#   deploy/test.sh --long   all three, with full counts where a test repeats something, and the modules named `long`
set -eu
cd "$(dirname "$0")/.."

case "${1-}" in
'' | --labs | --kvm) ;;
--long) export MUSTER_TEST_LONG=1 NEXTEST_PROFILE=long ;;
*)
    echo "usage: deploy/test.sh [--labs|--kvm|--long]" >&2
    exit 2
    ;;
esac

# Tests that need what this machine does not have say so there (tests/it/tools.rs).
if [ -z "${MUSTER_NOT_RUN-}" ]; then
    MUSTER_NOT_RUN=$(mktemp)
    export MUSTER_NOT_RUN
    own_list=$MUSTER_NOT_RUN
fi
trap 'rm -f "${own_list-}"; [ -z "${has_hosts-}" ] || tests/guest/kvm_lab.sh down' EXIT
trap 'exit 1' HUP INT TERM

not_run() {
    if [ "$MUSTER_NOT_RUN" = fail ]; then
        echo "not run: $1" >&2
        exit 1
    fi
    echo "$1" >>"$MUSTER_NOT_RUN"
}

began=$(date +%s)
step() {
    echo "=== $1 ($(($(date +%s) - began)) s)"
}

step "test dependencies"
case "${1-}" in
'') deploy/prepare.sh tests ;;
--kvm) deploy/prepare.sh kvm ;;
*) deploy/prepare.sh labs ;;
esac

# These belong to the first tier.
if [ -z "${1-}" ] || [ "$1" = --long ]; then
    step "format"
    cargo fmt --all --check

    step "lints of scripts"
    tests/lint.sh
fi

# One build for all that follows: the programs that the black-box suite runs, and the tests, with the same features.
step "build"
. deploy/build-env.sh
cargo build --workspace --all-targets

# Nothing is compiled again: Cargo replays the warnings of rustc and clippy.
step "lints"
[ -n "${RUSTC_WORKSPACE_WRAPPER-}" ] || not_run "the lints: clippy is not installed (rustup component add clippy)"
if cargo build --quiet --workspace --all-targets 2>&1 | grep .; then
    exit 1
fi

# These tests run the programs of earlier releases, which take minutes to build.
if [ -n "${MUSTER_TEST_LONG-}" ]; then
    step "earlier releases"
    for release in tests/releases/*/listings.json; do
        tests/releases/build.sh "$(basename "$(dirname "$release")")"
    done
    step "a release build, for the cluster of 1,000 nodes, the benchmark and the simulator"
    cargo build --quiet --release --workspace
    release_dir=${CARGO_TARGET_DIR:-target}/release
fi

step "tiers"
tests/tiers.sh check
failed=
run_tests() {
    if cargo nextest --version >/dev/null 2>&1; then
        cargo nextest run --workspace -- "$@" || failed=1
        echo "The slowest tests, in seconds:"
        sed -n 's/.*<testcase name="\([^"]*\)" classname="\([^"]*\)".* time="\([^"]*\)".*/\3 \2 \1/p' \
            "${CARGO_TARGET_DIR:-target}/nextest/${NEXTEST_PROFILE:-default}/junit.xml" | sort -rn | head -n 20
        # Each name with the start of its panic message, since a truncated log may lack the failed attempt.
        flaky=$(awk -F'"' '
            /<testcase / { name = $2 }
            /<flakyFailure/ { print "- " name; left = 12; sub(/^[^>]*>/, "") }
            /^stack backtrace:/ { left = 0 }
            left-- > 0 { if (sub(/<\/flakyFailure>/, "")) left = 0; print "    " substr($0, 1, 200) }
        ' "${CARGO_TARGET_DIR:-target}/nextest/${NEXTEST_PROFILE:-default}/junit.xml")
        if [ -n "$flaky" ]; then
            echo "These tests failed, and passed when retried:"
            echo "$flaky"
        fi
    else
        # As with nextest (.config/nextest.toml): most tests wait rather than compute, and one that fails does not hide others.
        RUST_TEST_THREADS="${RUST_TEST_THREADS:-6}" cargo test --workspace --no-fail-fast -- "$@" || failed=1
    fi
}

step "unit tests, laws, black-box suite"
case "${1-}" in
'') run_tests $(tests/tiers.sh first) ;;
--labs) run_tests $(tests/tiers.sh labs) ;;
--long) run_tests --skip $(tests/tiers.sh kvm) ;;
esac
# Alone, because other tests would starve the emulated hosts.
if [ "${1-}" = --kvm ] || [ "${1-}" = --long ]; then
    step "hosts with KVM"
    if [ "$(id -u)" = 0 ]; then
        has_hosts=1
        tests/guest/kvm_lab.sh build
        tests/guest/kvm_lab.sh down
        tests/guest/kvm_lab.sh up
        run_tests $(tests/tiers.sh kvm)
        tests/guest/kvm_lab.sh down
    else
        not_run "hosts with KVM: these need root"
    fi
fi
if [ "${1-}" = --labs ] || [ "${1-}" = --long ]; then
    step "quickstart with a cloud image"
    if [ "$(id -u)" = 0 ]; then
        tests/quickstart-image.sh || failed=1
    else
        not_run "the quickstart with a cloud image: this needs root"
    fi
fi
[ -z "$failed" ]
if [ -n "${MUSTER_TEST_LONG-}" ]; then
    step "dependencies"
    if ! cargo deny --version >/dev/null 2>&1; then
        not_run "the check of dependencies: there is no cargo-deny (cargo install --locked cargo-deny)"
    else
        cargo deny check --hide-inclusion-graph bans licenses sources
        if cargo deny fetch db; then
            cargo deny check advisories
        else
            not_run "the search for known vulnerabilities: their database can't be reached"
        fi
    fi
    step "benchmark of disk copies"
    python3 -B tests/bench --programs "$release_dir"
    step "simulator, a hundred thousand seeds"
    "$release_dir/sim" --seeds 100000
    "$release_dir/sim" --seeds 6000 --waits
    "$release_dir/sim" --seeds 6000 --waits --placement
    "$release_dir/sim" --seeds 1000 --storage --events 600 --faults 80 --deaths 10
    "$release_dir/sim" --seeds 1000 --storage --offsite --events 600 --faults 80 --deaths 10
    "$release_dir/sim" --seeds 10000 --recovery
fi
if [ -s "$MUSTER_NOT_RUN" ]; then
    echo "This machine could not run:"
    sort -u "$MUSTER_NOT_RUN" | sed 's/^/- /'
fi
step "done"
