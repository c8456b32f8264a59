#!/bin/sh
# Builds a released commit, unless that was done before, and prints its directory: the source, with the programs in bin/.
#
#   tests/releases/build.sh COMMIT
set -eu
cd "$(dirname "$0")/../.."
[ $# = 1 ] || {
    echo "usage: tests/releases/build.sh COMMIT" >&2
    exit 2
}
git cat-file -e "$1^{commit}" || {
    echo "cannot build $1: this checkout does not have that commit; fetch the full history" >&2
    exit 1
}
release=$PWD/tests/.cache/releases/$1
if [ ! -d "$release/bin" ]; then
    rm -rf "$release"
    mkdir -p "$release/bin.new"
    git archive "$1" | tar -x -C "$release"
    # Today's lints are not for yesterday's code.
    (cd "$release" && env -u RUSTFLAGS -u RUSTC_WORKSPACE_WRAPPER CARGO_TARGET_DIR=target CARGO_INCREMENTAL=0 cargo build --locked)
    find "$release/target/debug" -maxdepth 1 -type f -perm -100 -exec mv -t "$release/bin.new" {} +
    rm -rf "$release/target"
    mv "$release/bin.new" "$release/bin"
fi
echo "$release"
