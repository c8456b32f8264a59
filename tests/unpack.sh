#!/bin/sh
# Unpacks Debian packages into tests/.cache/NAME, unless they are there. Installing them would start services.
#
#   unpack.sh NAME PACKAGE...
set -eu
cache=$(cd "$(dirname "$0")" && pwd)/.cache/$1
shift
stamp=$(echo "$*" | cat - /etc/os-release | sha256sum)

mkdir -p "$(dirname "$cache")"
exec 9>"$cache.lock"
flock -w 900 9
[ "$(cat "$cache/stamp" 2>/dev/null)" != "$stamp" ] || exit 0

echo "Fetching $* ..."
rm -rf "$cache.new"
mkdir "$cache.new"
cd "$cache.new"
apt-get download -qq -o APT::Sandbox::User=root "$@"
for package in *.deb; do dpkg-deb -x "$package" .; done
rm -- *.deb
echo "$stamp" >stamp
rm -rf "$cache"
mv "$cache.new" "$cache"
