#!/bin/sh
# Makes the small guest of the tests from Debian's packages: a kernel and an initial file system, as an OS definition
# in tests/.cache/guest. Nothing is installed; where all is there and as new as this directory, nothing is done.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
cache=$(dirname "$here")/.cache/guest
stamp=$(cat "$here/build.sh" "$here/init" "$here/record.c" | sha256sum | cut -d' ' -f1)

mkdir -p "$(dirname "$cache")"
exec 9>"$cache.lock"
flock 9
[ "$(cat "$cache/stamp" 2>/dev/null)" = "$stamp" ] && exit 0

echo "Making a small guest from Debian's packages (a download of 30 MB) ..."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# A package is downloaded and unpacked, not installed.
unpack() {
    apt-get -q -o APT::Sandbox::User=root download "$1" >apt.log 2>&1 || {
        cat apt.log >&2
        echo "package $1 can't be downloaded: run apt-get update" >&2
        exit 1
    }
    dpkg-deb -x "$1"_*.deb "$2"
    rm "$1"_*.deb
}
arch=$(dpkg --print-architecture)
kernel=$(apt-cache depends "linux-image-cloud-$arch" | sed -n 's/^ *Depends: *\(linux-image-[0-9].*\)/\1/p' | head -n 1)
[ -n "$kernel" ] || {
    echo "package linux-image-cloud-$arch is not known: run apt-get update" >&2
    exit 1
}
unpack busybox-static busybox
unpack "$kernel" kernel
busybox=$work/busybox/bin/busybox
[ -x "$busybox" ] || busybox=$work/busybox/usr/bin/busybox

mkdir -p root/bin root/dev root/proc root/sys root/modules
cp "$busybox" root/bin/busybox
for name in $("$busybox" --list); do
    [ "$name" = busybox ] || ln -s busybox "root/bin/$name"
done
cp "$here/init" root/init
cc -O2 -static -o root/bin/record "$here/record.c"
chmod 755 root/init

# Modules in the order in which they are loaded: what one depends on comes before it.
number=10
done=" "
add() {
    case "$done" in *" $1 "*) return ;; esac
    done="$done$1 "
    found=$(find kernel -name "$(echo "$1" | sed 's/[-_]/[-_]/g').ko*" | head -n 1)
    # What is not a module is a part of the kernel.
    [ -n "$found" ] || return 0
    case "$found" in
    *.xz) "$busybox" xz -dc "$found" >"$1.ko" ;;
    *) cp "$found" "$1.ko" ;;
    esac
    for needed in $(tr '\0' '\n' <"$1.ko" | sed -n 's/^depends=//p' | tr ',' ' '); do
        add "$needed"
    done
    mv "$1.ko" "root/modules/$number-$1.ko"
    number=$((number + 1))
}
for module in virtio_pci virtio_blk virtio_net virtio_rng button evdev; do
    add "$module"
done

# Debian's guest agent, with the libraries of this host, which QEMU needs too. It stays packed until the command `agent`
# starts it, so that other tests pay neither time nor memory for it.
add virtio_console
unpack qemu-guest-agent qga
mkdir -p agent/bin agent/sbin
cp qga/usr/sbin/qemu-ga agent/bin/
for library in $(ldd agent/bin/qemu-ga | grep -o '/[^ ]*'); do
    cp -L --parents "$library" agent
done
find root/modules -name '*-virtio_console.ko' -exec mv {} agent/virtio_console.ko ';'
cat >agent/sbin/shutdown <<'END'
#!/bin/sh
echo "GUEST DOWN BY AGENT" >/dev/console
sync
poweroff -f
END
chmod 755 agent/sbin/shutdown
tar -C agent -czf root/agent.tar.gz .
cat >root/bin/agent <<'END'
#!/bin/sh
# Starts the guest agent with the given options, and prints AGENT READY when it has opened its port.
if [ ! -e /bin/qemu-ga ]; then
    tar -C / -xzf /agent.tar.gz
    [ ! -e /virtio_console.ko ] || insmod /virtio_console.ko
fi
until name=$(grep -ls org.qemu.guest_agent.0 /sys/class/virtio-ports/*/name); do sleep 0.1; done
port=/dev/$(basename "${name%/name}")
setsid qemu-ga --path "$port" --statedir / "$@" </dev/null &
until ls -l /proc/$!/fd | grep -q "$port"; do sleep 0.1; done
echo "AGENT READY"
END
chmod 755 root/bin/agent

mkdir guest
# The kernel without the part that unpacks it. Where QEMU translates, unpacking is a fifth of a boot, and more than half of a
# reboot, which writes it over code that was translated already. A kernel that is not packed with LZ4 is taken as it is.
packed=$(echo kernel/boot/vmlinuz-*)
# For a guest with a TPM, whose ACPI tables the initrd of an unpacked kernel would overwrite.
cp "$packed" guest/vmlinuz
header() {
    od -An -t "u$2" -j "$1" -N "$2" "$packed" | tr -d ' '
}
from=$((($(header 497 1) + 1) * 512 + $(header 584 4) + 1))
# Its last four bytes are its size, which LZ4 does not know.
length=$(($(header 588 4) - 4))
unpack lz4 lz4
tail -c "+$from" "$packed" | head -c "$length" | lz4/usr/bin/lz4 -dcq >guest/kernel 2>lz4.log || cp "$packed" guest/kernel
(cd root && find . | "$busybox" cpio -o -H newc 2>/dev/null) >guest/initrd
# Tracing, BPF and hardening, which no test uses, take a fifth of a boot.
unused=trace_eval_init,tracer_init_tracefs,ftrace_check_for_weak_functions,slab_sysfs_init,init_kprobe_trace
lean="initcall_blacklist=$unused noreplace-smp init_on_alloc=0 rodata=off lsm=capability audit=0"
cat >guest/os.toml <<END
kernel = "kernel"
initrd = "initrd"
append = "console=ttyS0 quiet mitigations=off tsc=reliable no_timer_check cryptomgr.notests $lean"
END
echo "$stamp" >guest/stamp
rm -rf "$cache"
mv guest "$cache"
