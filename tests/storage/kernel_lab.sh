#!/bin/sh
# Runs a command under Debian's own kernel, for a machine whose kernel lacks vhost-net, VLAN filtering or connection
# tracking in bridges. QEMU emulates the host, with AMD SVM so that it has KVM. The host sees this machine's files. Its writes
# stay in its memory, and it has no network but loopback.
#
#   kernel_lab.sh                            unpacks the kernel into tests/.cache/kernel; nothing is installed
#   kernel_lab.sh DIR COMMAND [ARGUMENT...]  also runs the command, and succeeds if that does
#
# The output is also in DIR/console. No argument may contain a space or a quote.
set -eu
umask 022
top=$(cd "$(dirname "$0")/../.." && pwd)
cache=$top/tests/.cache/kernel

"$top/tests/unpack.sh" kernel busybox-static "$(apt-cache depends linux-image-amd64 | sed -n 's/^ *Depends: //p' | head -n 1)"
qemu=$("$top/tests/guest/qemu10.sh")/bin/qemu-system-x86_64
[ $# -gt 0 ] || exit 0

dir=$(realpath "$1")
shift
stage=$dir/initrd
mkdir -p "$stage/bin" "$stage/lib/modules" "$stage/host" "$stage/memory" "$stage/root"
cp "$(find "$cache" -path '*/bin/busybox')" "$stage/bin/"
modules=$(find "$cache" -path '*/lib/modules/*' -prune)
mkdir "$stage/lib/modules/${modules##*/}"
(cd "$modules" && cp -R --parents kernel/drivers/virtio kernel/drivers/vhost kernel/drivers/net/t[au][pn].ko* kernel/fs/9p \
    kernel/fs/netfs kernel/fs/overlayfs kernel/net/9p kernel/net/802 kernel/net/llc kernel/net/bridge \
    kernel/net/netfilter/nf* kernel/net/ipv4/netfilter/nf* kernel/net/ipv6/netfilter/nf* kernel/net/ipv?/*udp_tunnel.ko* \
    kernel/drivers/net/veth.ko* kernel/drivers/net/vxlan kernel/lib/libcrc32c.ko* kernel/crypto/crc32c* \
    kernel/arch/x86/kvm kernel/virt kernel/drivers/crypto/ccp kernel/drivers/char/hw_random "$stage/lib/modules/${modules##*/}")
[ ! -d "$modules/kernel/fs/fscache" ] || cp -R "$modules/kernel/fs/fscache" "$stage/lib/modules/${modules##*/}"

cat >"$stage/init" <<END
#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
depmod
modprobe -a virtio_pci 9pnet_virtio 9p overlay tun bridge vhost_net kvm_amd
mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
mount -t tmpfs none /memory
mkdir /memory/upper /memory/work
mount -t overlay -o lowerdir=/host,upperdir=/memory/upper,workdir=/memory/work none /root
cp /second /root/
# The kernel loads the modules of nftables when a rule needs them, as on any host.
mkdir -p /root/lab /root/lib/modules
cp -R /lib/modules/* /root/lib/modules/
cp /bin/busybox /root/lab/modprobe
exec switch_root /root /bin/sh /second
END
cat >"$stage/second" <<END
export PATH=/usr/sbin:/usr/bin MUSTER_LAB=/tmp ${MUSTER_SEED:+MUSTER_SEED=$MUSTER_SEED}
mount -t proc none /proc; mount -t sysfs none /sys; mount -t devtmpfs none /dev; mount -t tmpfs none /run
echo /lab/modprobe >/proc/sys/kernel/modprobe
mkdir /dev/pts /dev/shm; mount -t devpts none /dev/pts; ln -s /proc/self/fd /dev/fd
# There is no udev to set this, and guests do not run as root.
chmod 666 /dev/kvm
ip link set lo up
(cd $PWD && exec $*) </dev/null && echo "THE COMMAND HAS SUCCEEDED"
echo o >/proc/sysrq-trigger
sleep 60
END
chmod +x "$stage/init"
(cd "$stage" && find . | bin/busybox cpio -o -H newc 2>/dev/null) >"$dir/initrd.cpio"

timeout 1200 "$qemu" -nodefaults -display none -no-reboot -accel tcg -cpu EPYC,+svm,+npt -m 3G \
    -kernel "$cache"/boot/vmlinuz-* -initrd "$dir/initrd.cpio" \
    -append 'console=ttyS0 quiet panic=-1 mitigations=off tsc=reliable no_timer_check' \
    -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap -serial "file:$dir/console"
cat "$dir/console"
grep -q '^THE COMMAND HAS SUCCEEDED' "$dir/console"
