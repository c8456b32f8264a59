#!/bin/sh
# Checks the dependencies against deny.toml. With full counts, it also searches them for known vulnerabilities.
set -eu
cd "$(dirname "$0")/.."
tests/conda.sh cargo-deny-0.19.0-hb17b654_0 2fde7b941f0dbffabd1bbf73bd28bc7f68b122b3aa096fb8da26feca76000ce8 cargo-deny
deny=tests/.cache/cargo/cargo-deny

$deny check --hide-inclusion-graph bans licenses sources
[ -n "${MUSTER_TEST_LONG-}" ] || exit 0
if timeout 300 $deny fetch db; then
    $deny check advisories
elif [ "${MUSTER_NOT_RUN-fail}" = fail ]; then
    exit 1
else
    echo "the search for known vulnerabilities: their database can't be reached" >>"$MUSTER_NOT_RUN"
fi
