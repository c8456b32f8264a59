#!/bin/sh
# Build settings that deploy/quickstart.sh and deploy/test.sh source. Both use the same, so that the tests reuse the first build.
set -eu

# Both pay only when code is rebuilt; a first build takes a quarter longer with many small code generation units.
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_CODEGEN_UNITS=4
# rustc's allocator, jemalloc, causes fewer page faults with transparent huge pages.
export MALLOC_CONF=thp:always,metadata_thp:always
# Clippy lints while it compiles, which costs far less than a second pass.
if clippy-driver --version >/dev/null 2>&1; then
    export RUSTC_WORKSPACE_WRAPPER=clippy-driver
fi
