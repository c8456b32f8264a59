#!/bin/sh
# Prepares Debian's ganeti-instance-debootstrap for offline use in tests/.cache/debootstrap, unless it is up to date. Needs root.
#
#   root/     the unpacked package with the settings below, and udevadm, which its create script calls for file disks
#   mirror/   the part of Debian's archive that debootstrap reads, with the original signed index
#
# With arguments, it then runs them as a command in a new mount namespace, where the package appears at its real paths.
set -eu
umask 022
here=$(cd "$(dirname "$0")" && pwd)
cache=$(realpath -m "$here/../.cache/debootstrap")
release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
stamp=$(echo "$release $cache" | cat - "$here/debootstrap.sh" | sha256sum | cut -d' ' -f1)

build() (
    [ "$(id -u)" = 0 ] || {
        echo "cannot build the package mirror: run tests/guest/debootstrap.sh as root" >&2
        exit 1
    }
    echo "Fetching ganeti-instance-debootstrap and a base system (a download of 70 MB) ..."
    work=$cache.new
    rm -rf "$work"
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    mkdir -p "$work/out/root/usr/bin"
    cd "$work"

    # Installing udev, or the package, which depends on it through kpartx, would start a service.
    apt-get -qq -o APT::Sandbox::User=root download ganeti-instance-debootstrap udev
    dpkg-deb -x ganeti-instance-debootstrap_*.deb out/root
    dpkg-deb -x udev_*.deb udev
    [ -e /usr/bin/udevadm ] || find udev -type f -name udevadm -path '*/bin/*' -exec cp {} out/root/usr/bin/ \;
    # The default suite is jessie, which Debian's mirrors no longer carry.
    cat >>out/root/etc/default/ganeti-instance-debootstrap <<END
PARTITION_STYLE="none"
MIRROR="file://$cache/mirror"
SUITE="$release"
END

    PATH=$PATH:/usr/sbin debootstrap --download-only "$release" base >debootstrap.log 2>&1 || {
        tail -n 20 debootstrap.log >&2
        exit 1
    }
    dist=out/mirror/dists/$release
    index=$dist/main/binary-$(dpkg --print-architecture)/Packages
    install -D -m 644 base/var/lib/apt/lists/*_InRelease "$dist/InRelease"
    install -D -m 644 base/var/lib/apt/lists/*_Packages "$index"
    # Each package goes to the path that the index gives for its digest.
    sha256sum base/var/cache/apt/archives/*.deb >digests
    awk 'NR == FNR { file[$1] = $2; next }
        $1 == "Filename:" { path = $2 }
        $1 == "SHA256:" && $2 in file { print file[$2], path }' digests "$index" >paths
    while read -r file path; do
        install -D -m 644 "$file" "out/mirror/$path"
    done <paths

    echo "$stamp" >out/stamp
    rm -rf "$cache"
    mv out "$cache"
)

mkdir -p "$(dirname "$cache")"
exec 9>"$cache.lock"
flock 9
[ "$(cat "$cache/stamp" 2>/dev/null)" = "$stamp" ] || build
exec 9>&-
[ $# -gt 0 ] || exit 0

# The create script stores a tar file in /var/cache and would skip debootstrap if it found one.
# shellcheck disable=SC2016 # The inner shell expands the variables.
exec unshare --mount sh -euc '
    for dir in /etc /usr/bin /usr/share; do
        mount -t overlay -o "ro,lowerdir=$0$dir:$dir" overlay "$dir"
    done
    mount -t tmpfs -o mode=755 tmpfs /var/cache
    exec "$@"' "$cache/root" "$@"
