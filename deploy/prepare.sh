#!/bin/sh
# Installs what a Debian machine with Rust still lacks, and changes nothing where all is there. It asks for root at most once.
#
#   deploy/prepare.sh          a C compiler, for the build
#   deploy/prepare.sh package  and Debian's packaging tools
#   deploy/prepare.sh qemu     and what real guests need
#   deploy/prepare.sh tests    and what the tests need, real guests included
#   deploy/prepare.sh kvm      and the tools that build the hosts with KVM
#   deploy/prepare.sh labs     and what the labs need; for root, also a full Debian guest
set -eu
cd "$(dirname "$0")/.."
purpose=${1-}

# The part for root: prepare.sh install PACKAGE ...
if [ "$purpose" = install ]; then
    shift
    export DEBIAN_FRONTEND=noninteractive
    # What goes wrong is said on stderr.
    install() {
        apt-get install -qq -y -o DPkg::Lock::Timeout=900 --no-install-recommends "$@" >/dev/null
    }
    apt-get update -qq
    if [ $# -gt 0 ] && ! said=$(install "$@" 2>&1); then
        # Some of QEMU's packages came from a suite that is not used any more: all are brought to one version.
        version=$(apt-cache policy qemu-system-common | sed -n 's/^ *Candidate: //p')
        packages=
        for package in "$@" qemu-system-common; do
            case $package in
            qemu-*) package=$package=$version ;;
            esac
            packages="$packages $package"
        done
        # shellcheck disable=SC2086
        install --allow-downgrades $packages || {
            echo "$said" >&2
            exit 1
        }
    fi
    exit 0
fi

labs='' packaging='' hosts=''
case $purpose in
'' | qemu | tests) ;;
package) purpose='' packaging=1 ;;
kvm) purpose=tests packaging=1 hosts=1 ;;
labs) purpose=tests labs=1 packaging=1 ;;
*)
    echo "usage: deploy/prepare.sh [package|qemu|tests|kvm|labs]" >&2
    exit 2
    ;;
esac

as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif command -v sudo >/dev/null; then
        sudo "$@"
    else
        echo "Enter the root password:"
        su root -c "$*"
    fi
}

command -v cargo >/dev/null || {
    echo "cargo is missing: install Rust first (with rustup, or Debian's rustup package)" >&2
    exit 1
}

missing=
lacks() {
    ! command -v "$1" >/dev/null
}
if lacks cc; then missing="$missing gcc libc6-dev"; fi
if [ "$purpose" = tests ]; then
    python3 -c 'import venv, ensurepip' 2>/dev/null || missing="$missing python3 python3-venv"
    if lacks openssl; then missing="$missing openssl"; fi
    if lacks ip; then missing="$missing iproute2"; fi
    if lacks pkill; then missing="$missing procps"; fi
    if lacks git; then missing="$missing git"; fi
    if lacks jq; then missing="$missing jq"; fi
    if lacks swtpm; then missing="$missing swtpm"; fi
    [ -e /usr/bin/restic ] || missing="$missing restic"
    if lacks fusermount3; then missing="$missing fuse3"; fi
    [ -e /usr/sbin/nft ] || missing="$missing nftables"
    if lacks xz; then missing="$missing xz-utils"; fi
    if lacks pzstd; then missing="$missing zstd"; fi
    if lacks shellcheck; then missing="$missing shellcheck"; fi
    if lacks npm; then missing="$missing npm"; fi
    if lacks mkfs.ext2; then missing="$missing e2fsprogs"; fi
    if lacks faketime; then missing="$missing faketime"; fi
    if lacks chromedriver; then missing="$missing chromium chromium-driver"; fi
    if lacks vncsnapshot; then missing="$missing vncsnapshot"; fi
    if lacks djpeg; then missing="$missing libjpeg-turbo-progs"; fi
    # Ganeti's tools, which are unpacked below, need it.
    set -- /usr/lib/*/libcurl-gnutls.so.4
    [ -e "$1" ] || missing="$missing libcurl3-gnutls"
fi
need() {
    for package; do
        dpkg-query -W -f '${Status}\n' "$package" 2>/dev/null | grep -q ' installed$' || missing="$missing $package"
    done
}
if [ -n "$packaging" ]; then need build-essential debhelper help2man; fi
if [ -n "$hosts" ]; then need mmdebstrap e2fsprogs; fi
if [ -n "$labs" ]; then
    # For tests/guest/debian.sh, and for the scripts of ganeti-instance-debootstrap, which is unpacked with udevadm.
    # The host of tests/guest/lab.sh boots this machine's systemd.
    need mmdebstrap e2fsprogs xfsprogs fdisk mtools xorriso debootstrap dump libkmod2 systemd
    # For the tests of the packages.
    need lintian systemd-container
    # For tests/storage/ceph_lab.sh.
    need ceph-mon ceph-osd ceph-common qemu-block-extra
    # For tests/storage/s3_lab.sh, and an SFTP server that starts no service.
    need radosgw curl dropbear-bin openssh-sftp-server
fi
if [ -n "$purpose" ] && [ ! -e /usr/share/OVMF/OVMF_CODE_4M.fd ]; then missing="$missing ovmf"; fi
if [ -n "$purpose" ] && lacks ssh; then missing="$missing openssh-client"; fi
# Which of the two packages has the storage daemon differs by release.
if [ -n "$purpose" ] && { lacks qemu-system-x86_64 || lacks qemu-img || lacks qemu-storage-daemon; }; then
    missing="$missing qemu-system-x86 qemu-utils"
fi
if [ -n "$missing" ]; then
    echo "Installing Debian packages as root (up to a minute):$missing ..."
    # shellcheck disable=SC2086
    as_root deploy/prepare.sh install $missing
fi
[ -n "$purpose" ] || exit 0

# The small guest; its packages are looked for anew where the lists of packages are missing or old.
tests/guest/build.sh || {
    as_root deploy/prepare.sh install
    tests/guest/build.sh
}

# Ganeti's own tests and tools, and Prometheus; the packages are unpacked, not installed. Other releases of Debian may not have them.
fetch_ganeti() {
    htools=$(apt-cache pkgnames ganeti-htools- | sort | tail -n 1)
    [ -n "$htools" ] || return 1
    (
        cd tests/.cache/ganeti.new
        apt-get download -qq -o APT::Sandbox::User=root \
            ganeti-testsuite "ganeti-${htools#ganeti-htools-}" "$htools" libpcre3 prometheus >/dev/null 2>&1 || exit 1
        for package in *.deb; do dpkg -x "$package" .; done
        rm -- *.deb
    )
}
if [ "$purpose" = tests ] && [ ! -d tests/.cache/ganeti ]; then
    echo "Fetching Ganeti's remote API tests ..."
    rm -rf tests/.cache/ganeti.new
    mkdir -p tests/.cache/ganeti.new
    if fetch_ganeti || { as_root deploy/prepare.sh install && fetch_ganeti; }; then
        mv tests/.cache/ganeti.new tests/.cache/ganeti
    fi
fi

if [ "$purpose" = tests ]; then
    tests/js/prepare.sh || {
        as_root deploy/prepare.sh install
        tests/js/prepare.sh
    }
    tests/python/prepare.sh
fi

if [ -n "$labs" ] && [ "$(id -u)" = 0 ]; then
    [ -z "${MUSTER_TEST_LONG-}" ] || tests/guest/debootstrap.sh || {
        deploy/prepare.sh install
        tests/guest/debootstrap.sh
    }
    tests/guest/debian.sh
    tests/guest/hosts.sh
    tests/guest/ganeti_lab.sh
fi
if [ -n "$labs" ]; then
    tests/guest/lab.sh || {
        as_root deploy/prepare.sh install
        tests/guest/lab.sh
    }
    tests/storage/lvm_lab.sh
    tests/clients/opentofu.sh
fi
