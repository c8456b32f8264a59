#!/bin/sh
# Fails on unformatted Rust, and on any warning of rustc or clippy.
set -eu
cd "$(dirname "$0")/.."
# shellcheck source=deploy/build-env.sh
. deploy/build-env.sh

lacks() {
    [ "${MUSTER_NOT_RUN-fail}" != fail ] || {
        echo "cannot lint without $1: run rustup component add $1" >&2
        exit 1
    }
    echo "the checks of $1: run rustup component add $1" >>"$MUSTER_NOT_RUN"
}

if cargo fmt --version >/dev/null 2>&1; then cargo fmt --all --check; else lacks rustfmt; fi
[ -n "${RUSTC_WORKSPACE_WRAPPER-}" ] || lacks clippy
# After deploy/test.sh has built everything, Cargo only replays the warnings.
if cargo build --quiet --workspace --all-targets 2>&1 | grep .; then exit 1; fi
