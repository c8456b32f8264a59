#!/bin/sh
# An ExtStorage provider for the tests, whose volumes are files behind loop devices. It rounds sizes up to 4 MiB, and its
# create and remove cannot be repeated. Each node gets its own device, although all of them run on one machine.
#
# It logs each call to DIR.log, and first sources DIR.SCRIPT if that exists, so that a test can make it misbehave.
set -eu
script=${0##*/}
file=${EXTP_DIR:?}/${VOL_NAME:?}
# The node daemon holds a lock in its own runtime directory while a script runs.
pid=$PPID
until node=$(grep -aoz '[^/]*/[^/]*/volumes/[^/]*\.lock' "/proc/$pid/cmdline" | cut -z -d/ -f1 | tr -d '\0' | grep .); do
    pid=$(sed -n 's/^PPid:\t//p' "/proc/$pid/status")
done
link=$file.on.$node
echo "$node $script${VOL_OPEN_EXCLUSIVE+ $VOL_OPEN_EXCLUSIVE}" >>"$EXTP_DIR.log"
# shellcheck source=/dev/null
[ ! -e "$EXTP_DIR.$script" ] || . "$EXTP_DIR.$script"

case $script in
create)
    [ ! -e "$file" ]
    truncate -s "$(((${VOL_SIZE:?} + 3) / 4 * 4))M" "$file"
    ;;
attach)
    if [ ! -L "$link" ]; then
        device=$(losetup --find --show "$file")
        ln -s "$device" "$link"
    fi
    readlink -n "$link"
    ;;
detach)
    if [ -L "$link" ]; then
        losetup --detach "$(readlink "$link")"
        rm "$link"
    fi
    ;;
grow)
    truncate -s "$(((${VOL_NEW_SIZE:?} + 3) / 4 * 4))M" "$file"
    losetup --set-capacity "$(readlink "$link")"
    ;;
remove) rm "$file" ;;
esac
