#!/bin/sh
# Fetches a program of conda-forge to tests/.cache/NAME/PROGRAM, unless it is there. Needs python3 and zstd.
#
#   conda.sh NAME-VERSION-BUILD SHA256 PROGRAM
set -eu
cd "$(dirname "$0")/.."
package=$1
sha256=$2
program=$3
cache=tests/.cache/${package%%-*}

mkdir -p "$cache"
exec 9>"$cache.lock"
flock -w 900 9
if [ -x "$cache/$program" ] && [ -e "$cache/$package" ]; then exit 0; fi
if [ "$(uname -m)" != x86_64 ]; then
    echo "cannot fetch $program for $(uname -m): $package is for x86_64" >&2
    exit 1
fi

echo "Fetching $package ..."
work=$(mktemp -d "$cache/new.XXXXXX")
trap 'rm -rf "$work"' EXIT
timeout 600 python3 - "https://conda.anaconda.org/conda-forge/linux-64/$package.conda" "$work/package.zip" <<'END'
import sys, urllib.request
try:
    urllib.request.urlretrieve(*sys.argv[1:])
except OSError as error:
    sys.exit(f"cannot fetch {sys.argv[1]}: {error}")
END
echo "$sha256  $work/package.zip" | sha256sum --check --quiet
python3 -m zipfile --extract "$work/package.zip" "$work"
tar --zstd -xf "$work/pkg-$package.tar.zst" -C "$work" "bin/$program"
mv "$work/bin/$program" "$cache/$program"
touch "$cache/$package"
