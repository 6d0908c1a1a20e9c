# Joins two new TAP links, and delays each frame between them. It stands in for netem, which not every kernel has.
# Usage: delay-line.py LINK LINK MILLISECONDS
import collections
import fcntl
import os
import select
import struct
import sys
import time

# linux/if_tun.h. With offloads, a frame has up to 64 kB, so this program needs little CPU time.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
TAP_WITH_OFFLOAD_HEADER = 0x0002 | 0x1000 | 0x4000
CHECKSUM_AND_SEGMENTATION = 0x01 | 0x02 | 0x04


def open_tap(name):
    fd = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITH_OFFLOAD_HEADER))
    fcntl.ioctl(fd, TUNSETOFFLOAD, CHECKSUM_AND_SEGMENTATION)
    return fd


first, second = open_tap(sys.argv[1]), open_tap(sys.argv[2])
other = {first: second, second: first}
delay = float(sys.argv[3]) / 1000
frames = collections.deque()
while True:
    wait = max(0, frames[0][0] - time.monotonic()) if frames else None
    for fd in select.select([first, second], [], [], wait)[0]:
        try:
            while True:
                frames.append((time.monotonic() + delay, other[fd], os.read(fd, 1 << 17)))
        except BlockingIOError:
            pass
    while frames and frames[0][0] <= time.monotonic():
        _, fd, frame = frames.popleft()
        try:
            os.write(fd, frame)
        except OSError:
            pass  # The link is not up yet.
