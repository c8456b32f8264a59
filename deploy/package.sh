#!/bin/sh
# Builds the Debian packages muster and muster-gnt for this host's release of Debian, and prints their paths.
#
#   deploy/package.sh                  compiles a release build, and replaces the packages in target/debian
#   deploy/package.sh --out DIR        adds them to DIR
#   deploy/package.sh --programs DIR   packages the programs in DIR, such as target/debug, with the fastest compression
set -eu
umask 022
top=$(cd "$(dirname "$0")/.." && pwd)

usage() {
    echo "usage: deploy/package.sh [--out DIR] [--programs DIR]" >&2
    exit 2
}

out='' programs='' compression=-Zxz
while [ $# -gt 0 ]; do
    [ $# -gt 1 ] || usage
    case $1 in
    --out) out=$(realpath -m "$2") ;;
    --programs) programs=$(realpath -e "$2") compression='-Zgzip -z1' ;;
    *) usage ;;
    esac
    shift 2
done

cd "$top"
deploy/prepare.sh package >&2
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
set -- -p muster-cli -p muster-master -p muster-noded -p muster-hooksrv -p muster-web
if [ -z "$programs" ]; then
    cargo build --release --locked "$@"
    programs=$target/release
fi

# The time of the commit makes the packages of a later commit an upgrade.
version=$("$programs/gnt" --version | cut -d' ' -f2)
if ! committed=$(git log -1 --format=%ct 2>/dev/null); then
    committed=$(date +%s)
fi
version=$version+$(date -u -d "@$committed" +%Y%m%d.%H%M%S)

# Debian's tools write into the source directory and its parent, so they get a copy.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
mkdir -p "${out:-$target/debian}" "$work/muster"
cp -R deploy proto/proto CHANGELOG.md deploy/debian "$work/muster"
deploy/book.sh "$work/muster/manual" >/dev/null
ln -s "$programs" "$work/muster/programs"
cargo tree --locked "$@" --edges normal --prefix none --no-dedupe --format '{p}: {l}' >"$work/crates"
grep -v -e '(/' -e '^$' "$work/crates" | sort -u >"$work/muster/crate-licenses"
cat >"$work/muster/debian/changelog" <<END
muster ($version) unstable; urgency=medium

  * Build of $("$programs/gnt" --version). See NEWS.gz for the changes.

 -- $(sed -n 's/^Maintainer: //p' deploy/debian/control)  $(date -u -R -d "@$committed")
END

cd "$work/muster"
MUSTER_COMPRESSION=$compression dpkg-buildpackage --build=binary --no-sign >"$work/log" 2>&1 || {
    cat "$work/log" >&2
    exit 1
}
if [ -z "$out" ]; then
    # Packages of earlier builds would match the manual's patterns too.
    out=$target/debian
    rm -f "$out"/muster_*.deb "$out"/muster-gnt_*.deb
fi
mv "$work"/*.deb "$out"
ls "$out"/muster_"$version"_*.deb "$out"/muster-gnt_"$version"_*.deb
