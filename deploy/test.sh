#!/bin/sh
# Installs what the tests need and runs them all.
#
#   deploy/test.sh          everything, with the usual counts
#   deploy/test.sh --long   the same, with full counts where a test repeats something, and upgrades from builds of the releases
set -eu
cd "$(dirname "$0")/.."

case "${1-}" in
'') ;;
--long) export MUSTER_TEST_LONG=1 ;;
*)
    echo "usage: deploy/test.sh [--long]" >&2
    exit 2
    ;;
esac

# Tests that need what this machine does not have say so there (tests/it/tools.rs).
if [ -z "${MUSTER_NOT_RUN-}" ]; then
    MUSTER_NOT_RUN=$(mktemp)
    export MUSTER_NOT_RUN
    trap 'rm -f "$MUSTER_NOT_RUN"' EXIT
fi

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

step "what the tests need"
deploy/prepare.sh tests

step "format"
cargo fmt --all --check

step "lints of scripts"
tests/lint.sh

# One build for all that follows: the programs that the black-box suite runs, and the tests, with the same features.
step "build"
cargo build --workspace --all-targets

# In CI the build has found already what the lints find (.ci/run).
if [ "${RUSTC_WORKSPACE_WRAPPER-}" != clippy-driver ]; then
    step "lints"
    cargo clippy --workspace --all-targets -- -D warnings
fi

# These tests run the programs of earlier releases, which take minutes to build.
skipped=upgrade::real_releases
if [ -n "${MUSTER_TEST_LONG-}" ]; then
    step "earlier releases"
    for release in tests/releases/*/listings.json; do
        tests/releases/build.sh "$(basename "$(dirname "$release")")"
    done
    skipped=
fi

step "unit tests, laws, black-box suite"
failed=
if cargo nextest --version >/dev/null 2>&1; then
    cargo nextest run --workspace -- ${skipped:+--skip "$skipped"} || failed=1
    echo "The slowest tests, in seconds:"
    sed -n 's/.*<testcase name="\([^"]*\)" classname="\([^"]*\)".* time="\([^"]*\)".*/\3 \2 \1/p' \
        "${CARGO_TARGET_DIR:-target}/nextest/default/junit.xml" | sort -rn | head -n 20
    flaky=$(awk -F'"' '/<testcase /{name = $2} /<flakyFailure/{print "- " name}' \
        "${CARGO_TARGET_DIR:-target}/nextest/default/junit.xml" | sort -u)
    if [ -n "$flaky" ]; then
        echo "These tests failed, and passed when they ran again:"
        echo "$flaky"
    fi
else
    # As with nextest (.config/nextest.toml): most tests wait rather than compute, and one that fails does not hide others.
    RUST_TEST_THREADS="${RUST_TEST_THREADS:-6}" cargo test --workspace --no-fail-fast -- ${skipped:+--skip "$skipped"} || failed=1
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
    step "simulator, a hundred thousand seeds"
    cargo run --release -p muster-tests --bin sim -- --seeds 100000
fi
if [ -s "$MUSTER_NOT_RUN" ]; then
    echo "This machine could not run:"
    sort -u "$MUSTER_NOT_RUN" | sed 's/^/- /'
fi
step "done"
