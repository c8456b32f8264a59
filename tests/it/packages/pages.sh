#!/bin/sh
# Sourced by the scripts for tests/guest/hosts.sh that type the manual's commands on the hosts.
set -eu
: "${MUSTER_LAB_SOURCE:?run this through tests/guest/hosts.sh}"
show_logs() { for n in 1 2 3; do on $n 'journalctl --no-pager | grep -v job.timing | tail -n 25' >&2 || true; done; }
trap show_logs EXIT
password='correct horse'

fails() { if "$@"; then exit 1; fi; }
has_status() { [ "$(on 1 "gnt-instance list --no-headers -o status $1" | tr -d ' ')" = "$2" ]; }

# Prints the lines of a section's code blocks, except those that are marked as text. Usage: section PAGE HEADING
section() {
    awk -v heading="## $2" '
        /^## / { inside = ($0 == heading) }
        inside && /^```/ { fence = (fence == "" ? $0 : ""); next }
        inside && fence == "```" { print; found = 1 }
        END { exit !found }
    ' "$MUSTER_LAB_SOURCE/$1"
}

# Runs a command on a terminal, with stdin as the keyboard, and leaves its output in the file `screen`. The host is the one
# that the prompt names, or else node1.
typed() {
    case $1 in
    node[1-9]'# '*) host=$(echo "$1" | cut -c 5) ;;
    *) host=1 ;;
    esac
    printf '%s\n' "${1#node[1-9]# }" >shared/typed
    status=0
    on "$host" 'script -qec "bash /mnt/typed" /dev/null' >screen || status=$?
    cat screen
    return "$status"
}

# Runs each command of a file, and answers the prompts for a join token and for a password.
type_all() {
    token=
    while read -r line <&3; do
        case $line in
        *' join') echo "$token" | typed "$line" ;;
        *'gnt-user add '*) printf '%s\n' "$password" "$password" | typed "$line" ;;
        *) typed "$line" </dev/null ;;
        esac
        token=$(grep -o 'muster1:[0-9a-f.:]*' screen) || true
    done 3<"$1"
}

# Runs the commands of a file, of which a hook must deny the last.
type_until_denied() {
    sed '$d' "$1" >allowed
    type_all allowed
    fails typed "$(tail -n 1 "$1")" </dev/null
    grep 'denied by hooks on node1' screen
}

# shellcheck disable=SC2034 # The scripts run it.
install=$(section docs/start/install.md 'Installing the packages' | grep '^apt ')
