#!/bin/bash
# Creates the cluster of ganeti_lab.sh, which runs this inside the lab: one node, emulated guests, and the OS `noop`.
#
# The node is 192.0.2.10 on the bridge br0. A guest boots Debian's kernel and udev, and takes 192.0.2.100. It runs the shell
# commands that it receives on TCP port 7000; `facts` prints what it sees of its machine.
set -eu
[ "$(hostname)" = node1.lab.test ] || { echo "this runs only inside ganeti_lab.sh" >&2; exit 2; }
printf '127.0.0.1 localhost\n192.0.2.10 node1.lab.test node1\n192.0.2.1 cluster.lab.test\n' >/etc/hosts
mkdir -p /srv/ganeti/{file-storage,os/noop} /root/.ssh /tmp/guest/usr/bin
echo /srv/ganeti/file-storage >/etc/ganeti/file-storage-paths
# The tests' node daemons use the same port on loopback addresses.
echo 'NODED_ARGS="-b 192.0.2.10"' >>/etc/default/ganeti
ssh-keygen -q -t rsa -b 2048 -N '' -f /root/.ssh/id_rsa

cd /srv/ganeti/os/noop
echo 20 >ganeti_api_version
echo default >variants.list
printf 'colour any word\npassword a secret\n' >parameters.list
for script in create rename verify export import; do echo '#!/bin/sh' >$script; done
echo "exec gzip -1 <\"\$EXPORT_DEVICE\"" >>./export
echo "gunzip | dd of=\"\$IMPORT_DEVICE\" conv=notrunc bs=1M" >>./import
chmod 755 create rename verify export import

cd /tmp/guest
cat >usr/bin/facts <<'END'
#!/bin/sh
for n in /sys/class/net/e*; do echo "nic ${n##*/} $(cat $n/address)"; done
for d in /sys/block/[vs]d*; do echo "disk ${d##*/} $(cat $d/size) serial=$(cat $d/serial 2>/dev/null)"; done
find /dev/disk/by-id /dev/disk/by-path -type l 2>/dev/null | sort
cd /sys/class/dmi/id && grep '' sys_vendor product_name product_version product_serial product_uuid
cd /sys/bus/pci/devices && grep '' */device
grep -e 'model name' -e 'cpu cores' /proc/cpuinfo
cat /proc/cmdline
END
cat >lab-init <<'END'
#!/bin/sh
export PATH=/usr/sbin:/usr/bin
mkdir -p /proc /sys /dev /run; mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
/lib/systemd/systemd-udevd --daemon --resolve-names=never
udevadm trigger --action=add -s pci -s virtio -s block -s net; udevadm settle
nic=$(ls /sys/class/net | grep ^e | head -1); ip addr add 192.0.2.100/24 dev $nic; ip link set $nic up
exec nc -ll -p 7000 -e sh
END
chmod 755 lab-init usr/bin/facts
{ cat /boot/initrd.img-*; find . | cpio --quiet -o -H newc | gzip; } >/srv/lab-initrd
install -m 644 /boot/vmlinuz-* /srv/lab-kernel

# Ganeti 3.1 fails to export over an address that has a name: it expects that name in the cluster's certificate.
ip addr add 192.0.2.11/32 dev lo
least=disk-size=0,cpu-count=1,disk-count=0,memory-size=1,nic-count=0,spindle-use=0
most=disk-size=65536,cpu-count=8,disk-count=16,memory-size=8192,nic-count=8,spindle-use=12
boot="kernel_path=/srv/lab-kernel,initrd_path=/srv/lab-initrd,kernel_args=quiet no_timer_check rdinit=/lab-init"
gnt-cluster init --no-etc-hosts --no-ssh-init --master-netdev=br0 --enabled-hypervisors=kvm -N link=br0 \
    --enabled-disk-templates=file,diskless --file-storage-dir=/srv/ganeti/file-storage \
    -H "kvm:kvm_path=/usr/bin/qemu-system-x86_64,vhost_net=false,$boot" \
    --ipolicy-bounds-specs="min:$least/max:$most" --secondary-ip=192.0.2.11 cluster.lab.test
