#!/bin/bash
# Prints the name of each test in the workspace. Outside tests/it, it follows its program's directory, as in core/src:locks::x.
set -euo pipefail
cd -P "$(dirname "$0")/../.."

cargo test --quiet --workspace --tests --no-run --message-format=json |
    sed -n 's/.*"src_path":"\([^"]*\)\/[^/"]*".*"profile":{[^}]*"test":true}.*"executable":"\([^"]*\)".*/\1\t\2/p' |
    while IFS=$'\t' read -r sources program; do
        prefix=${sources#"$PWD/"}:
        "$program" --list | sed -n "s|^\(.*\): test\$|${prefix#tests/it:}\1|p"
    done | LC_ALL=C sort
