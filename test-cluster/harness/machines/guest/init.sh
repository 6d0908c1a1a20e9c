# Sets up the guest like a plain host: kernel file systems, cgroup v2 only, a disk that survives reboots, network
# interfaces, and the project where the host has it. Then serves SSH until the machine ends. The kernel turns these
# parameters of its command line into environment variables:
#   NAME        host name
#   ADDRESSES   addresses of eth0, separated by commas. eth1 has none
#   PROJECT     path of the project
#   DISK        where to mount the disk
set -e
export PATH=$PROJECT/node_modules/.bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t securityfs securityfs /sys/kernel/security
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir -p /dev/pts /dev/shm
mount -t devpts -o gid=5,mode=620,ptmxmode=666 devpts /dev/pts
mount -t tmpfs -o mode=1777 shm /dev/shm
mount -t tmpfs -o mode=755 run /run
mount -t tmpfs -o mode=1777 tmp /tmp
# The disk and the project may be in one of the folders that are mounted before them.
mkdir -p "$DISK"
mount -t ext4 /dev/vdc "$DISK"
mkdir -p "$DISK/run" "$DISK/var-tmp"
mount -t tmpfs -o mode=755 run "$DISK/run"
# Tests expect a real file system there, and the root is an overlay.
chmod 1777 "$DISK/var-tmp"
mount --bind "$DISK/var-tmp" /var/tmp
mkdir -p "$PROJECT"
mount -t erofs -o ro /dev/vdb "$PROJECT"
ln -s /proc/self/fd /dev/fd
echo "$NAME" >/proc/sys/kernel/hostname
echo "127.0.0.1 localhost $NAME" >/etc/hosts
# There is no udev, so load the modules that nothing requests by name.
modprobe -a virtio_console virtio_net aesni_intel tun
for link in lo eth0 eth1; do ip link set "$link" up; done
for address in $(echo "$ADDRESSES" | tr , ' '); do
  case $address in
    *:*) [ ! -e /proc/net/if_inet6 ] || ip addr add "$address" dev eth0 nodad ;;
    *) ip addr add "$address" dev eth0 ;;
  esac
done
exec tini-static -- sh /guest/serve.sh
