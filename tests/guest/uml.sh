#!/bin/sh
# uml.sh SECONDS DIR [OPTION...]
#
# Boots the user-mode Linux kernel that lab.sh has unpacked from DIR/initrd.cpio, and logs to DIR/console.
#
# Each system call in that kernel switches between two host processes, and on a busy machine each switch waits for a CPU.
# So all of them stay on one CPU and, where that is permitted, get a higher priority.
set -eu
cache=$(cd "$(dirname "$0")/.." && pwd)/.cache/lab
limit=$1
dir=$2
shift 2
cpu=$(cut -d' ' -f39 /proc/self/stat)
# With autogroups, only the nice value of the session counts.
prioritize='{ echo -5 >/proc/self/autogroup; renice -n -5 -p $$; } >/dev/null 2>&1; exec "$@"'

# The kernel needs its own session: when it exits, it signals its whole process group.
TMPDIR=/dev/shm timeout "$limit" setsid sh -c "$prioritize" - taskset -c "$cpu" env "LD_PRELOAD=$cache/xstate.so" \
    "$cache/root/usr/bin/linux.uml" mem=1536M "initrd=$dir/initrd.cpio" "uml_dir=$dir" con=null ssl=null con0=null,fd:1 "$@" \
    </dev/null 2>&1 | cat >"$dir/console"
