#!/bin/busybox sh
# The first program of the guest. Mounts the read-only root disk with a writable tmpfs overlay and continues there. If
# anything fails, the kernel panics and QEMU exits.
set -e
busybox mount -t devtmpfs dev /dev
exec </dev/console >/dev/console 2>&1
for module in /modules/*.ko; do busybox insmod "$module"; done
busybox mount -t erofs -o ro /dev/vda /lower
busybox mount -t tmpfs -o mode=755 rw /rw
busybox mkdir /rw/upper /rw/work
busybox mount -t overlay -o lowerdir=/lower,upperdir=/rw/upper,workdir=/rw/work root /root
busybox mount -t devtmpfs dev /root/dev
exec busybox switch_root /root /bin/sh /guest/init.sh
