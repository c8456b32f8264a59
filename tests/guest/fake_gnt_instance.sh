#!/bin/sh
# Stands in for Ganeti's gnt-instance in a cluster of one instance, for storage that the lab with the real one cannot have.
# It is installed below a root directory, logs to ROOT/calls, and sources ROOT/VERB if that exists.
set -eu
root=${0%/usr/share/*}
config=$root/var/lib/ganeti/config.data
mark() {
    sed -i "s/\"admin_state\":\"[a-z]*\"/\"admin_state\":\"$1\"/; s/\"disks_active\":[a-z]*/\"disks_active\":$2/" "$config"
}
runs() {
    [ -s "$root/pid" ] && grep -qs . "/proc/$(cat "$root/pid")/cmdline"
}

[ "$2" != --dry-run ] || exit 0
echo "$1 $2" | sed 's/ --reason.*//' >>"$root/calls"
if [ "$1" = shutdown ] && runs; then
    kill "$(cat "$root/pid")"
    while runs; do sleep 0.1; done
fi
# shellcheck source=/dev/null
[ ! -e "$root/$1" ] || . "$root/$1"
case "$1 $2" in
shutdown* | 'modify --online') mark down false ;;
'modify --offline') mark offline false ;;
startup*)
    grep -qv '"offline"' "$config"
    mark up true
    runs || xargs env <"$root/guest"
    ;;
esac
