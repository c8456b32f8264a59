#!/bin/sh
# Installs what a Debian machine with Rust still lacks, and changes nothing where all is there. It asks for root at most once.
#
#   deploy/prepare.sh          a C compiler, for the build
#   deploy/prepare.sh package  and Debian's packaging tools
#   deploy/prepare.sh qemu     and what real guests need
#   deploy/prepare.sh tests    and what all tests need; deploy/test.sh installs only what its groups need
set -eu
cd "$(dirname "$0")/.."
purpose=${1-}

# The part for root: prepare.sh install PACKAGE ...
if [ "$purpose" = install ]; then
    if [ "$(id -u)" != 0 ]; then
        if command -v sudo >/dev/null; then exec sudo deploy/prepare.sh "$@"; fi
        [ -t 0 ] || {
            echo "cannot install packages: there is neither sudo nor a terminal to ask for the root password" >&2
            exit 1
        }
        echo "Enter the root password:"
        exec su root -c "deploy/prepare.sh $*"
    fi
    shift
    export DEBIAN_FRONTEND=noninteractive
    # What goes wrong is said on stderr.
    install() {
        apt-get install -qq -y -o DPkg::Lock::Timeout=900 --no-install-recommends "$@" >/dev/null
    }
    # Unless it is named, apt removes a qemu-utils from backports to make room for Debian's QEMU.
    case " $* " in
    *' qemu-'*) set -- "$@" qemu-utils ;;
    esac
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

packaging=''
case $purpose in
'' | qemu) ;;
package) purpose='' packaging=1 ;;
tests | kvm | labs)
    deploy/prepare.sh
    exec tests/groups/prepare.sh $(awk '$1 == "need" && $2 !~ /^release-/ { print $2 }' tests/groups/table.txt)
    ;;
*)
    echo "usage: deploy/prepare.sh [package|qemu|tests]" >&2
    exit 2
    ;;
esac

command -v cargo >/dev/null || {
    echo "cargo is missing: install Rust first (with rustup, or Debian's rustup package)" >&2
    exit 1
}

missing=
lacks() {
    ! command -v "$1" >/dev/null
}
if lacks cc; then missing="$missing gcc libc6-dev"; fi
need() {
    for package; do
        dpkg-query -W -f '${Status}\n' "$package" 2>/dev/null | grep -q ' installed$' || missing="$missing $package"
    done
}
if [ -n "$packaging" ]; then need build-essential debhelper help2man; fi
if [ -n "$purpose" ] && [ ! -e /usr/share/OVMF/OVMF_CODE_4M.fd ]; then missing="$missing ovmf"; fi
if [ -n "$purpose" ] && lacks ssh; then missing="$missing openssh-client"; fi
# Which of the two packages has the storage daemon differs by release.
if [ -n "$purpose" ] && { lacks qemu-system-x86_64 || lacks qemu-img || lacks qemu-storage-daemon; }; then
    missing="$missing qemu-system-x86 qemu-utils"
fi
if [ -n "$missing" ]; then
    echo "Installing Debian packages as root (up to a minute):$missing ..."
    # shellcheck disable=SC2086
    deploy/prepare.sh install $missing
fi
[ -n "$purpose" ] || exit 0

tests/cache.sh >/dev/null
# The small guest; its packages are looked for anew where the lists of packages are missing or old.
tests/guest/build.sh || {
    deploy/prepare.sh install
    tests/guest/build.sh
}
