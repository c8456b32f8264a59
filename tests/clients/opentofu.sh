#!/bin/sh
# Fetches conda-forge's build of OpenTofu to tests/.cache/opentofu/tofu, unless it is there. Needs python3 and zstd.
set -eu
cd "$(dirname "$0")/../.."
package=opentofu-1.11.5-ha770c72_0
sha256=e960bb0f76a530a78c50a36f9e4cbfc69c64dcf2162382a1d250afa7f8dca27b
cache=tests/.cache/opentofu

mkdir -p $cache
exec 9>$cache.lock
flock -w 900 9
if [ -x $cache/tofu ] && [ -e $cache/$package ]; then exit 0; fi
if [ "$(uname -m)" != x86_64 ]; then
    echo "cannot fetch OpenTofu for $(uname -m): $package is for x86_64" >&2
    exit 1
fi

echo "Fetching $package ..."
work=$(mktemp -d $cache/new.XXXXXX)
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
tar --zstd -xf "$work/pkg-$package.tar.zst" -C "$work" bin/tofu
mv "$work/bin/tofu" $cache/tofu
touch $cache/$package
