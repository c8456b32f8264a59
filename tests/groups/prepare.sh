#!/bin/bash
# Installs the packages and builds the fixtures of the needs in table.txt.
#
#   prepare.sh NEED...             prints a line "NEED: reason" for each that this user cannot have; fails on other errors
#   prepare.sh --minutes NEED...   prints how long those will take that this machine has not had yet
set -euo pipefail
cd "$(dirname "$0")/../.."
prepared=$(tests/cache.sh)/fixtures/prepared
mkdir -p "$prepared"

# Sets minutes, packages and command.
look_up() {
    local row
    row=$(awk -v name="$1" '$1 == "need" && $2 == name' tests/groups/table.txt)
    if [ -z "$row" ]; then
        echo "cannot prepare $1: tests/groups/table.txt has no such need" >&2
        exit 2
    fi
    read -r _ _ minutes packages <<<"${row%% -- *}"
    command=true
    if [[ $row == *' -- '* ]]; then command=${row#* -- }; fi
}

# Prints those of the packages that are not installed.
missing() {
    local package
    for package in $packages; do
        case $package in
        root) ;;
        *:*) PATH=$PATH:/usr/sbin command -v "${package#*:}" >/dev/null || echo "${package%%:*}" ;;
        *) [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || echo "$package" ;;
        esac
    done
}

lacks_root() {
    [[ " $packages " == *' root '* ]] && [ "$(id -u)" != 0 ]
}

if [ "${1-}" = --minutes ]; then
    total=0
    for need in "${@:2}"; do
        look_up "$need"
        if [ ! -e "$prepared/$need" ] && ! lacks_root; then total=$((total + minutes)); fi
    done
    echo "$total"
    exit
fi

# All at once, so that a user is asked for root only once.
wanted=$(for need; do
    look_up "$need"
    lacks_root || missing
done | sort -u | xargs)
if [ -n "$wanted" ]; then
    echo "Installing Debian packages as root: $wanted ..." >&2
    # shellcheck disable=SC2086 # It is a list.
    deploy/prepare.sh install $wanted >&2 || [ "$(id -u)" != 0 ]
fi

for need; do
    look_up "$need"
    if lacks_root; then
        echo "$need: root"
    elif [ -n "$(missing)" ]; then
        echo "$need: the packages $(missing | xargs)"
    else
        # A download fails if the package lists are missing or old.
        bash -ec "$command" >&2 || { deploy/prepare.sh install && bash -ec "$command"; } >&2
        touch "$prepared/$need"
    fi
done
