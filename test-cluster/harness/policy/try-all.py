"""Tries many connections between network namespaces at once, with servers of its own.

Reads {"servers": [{netns, address, port}], "attempts": [{netns, address, port, protocol}]}, and prints a result for
each attempt: "answered", "arrived" (at the server, without an answer), "refused" or "silent".
"""
import ctypes
import errno
import json
import resource
import selectors
import socket
import struct
import sys
import time

QUIET_S = 1.3  # longer than TCP waits before it repeats a SYN

request = json.load(sys.stdin)
results = ["silent"] * len(request["attempts"])
selector = selectors.DefaultSelector()
libc = ctypes.CDLL(None, use_errno=True)
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def open_socket(item, protocol):
    with open(item["netns"]) as netns:
        if libc.setns(netns.fileno(), 0) != 0:
            raise OSError(ctypes.get_errno(), item["netns"])
    is_v6 = ":" in item["address"]
    kind = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM, "icmp": socket.SOCK_RAW}[protocol]
    number = (58 if is_v6 else 1) if protocol == "icmp" else 0
    return socket.socket(socket.AF_INET6 if is_v6 else socket.AF_INET, kind | socket.SOCK_NONBLOCK, number)


def echo(server):
    data, client = server.recvfrom(64)
    results[int(data)] = "arrived"
    server.sendto(data, client)


def serve(item):
    tcp, udp = open_socket(item, "tcp"), open_socket(item, "udp")
    tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    for server in tcp, udp:
        server.bind((item["address"], item["port"]))
    tcp.listen(1024)
    selector.register(tcp, selectors.EVENT_READ, lambda _: greet(tcp))
    selector.register(udp, selectors.EVENT_READ, echo)


def greet(server):
    with server.accept()[0] as connection:
        connection.send(b"hello")


def echo_request(index, is_v6):
    """The kernel computes the checksum of ICMPv6."""
    return struct.pack("!BBHHH", 128 if is_v6 else 8, 0, 0xFFFF - 0x800 - index, index, 0)


def attempt(index, item):
    protocol, is_v6 = item["protocol"], ":" in item["address"]
    client = open_socket(item, protocol)

    def receive(_):
        try:
            data = client.recv(256)
        except OSError as error:
            # All raw sockets to an address get its errors.
            if protocol == "icmp":
                return
            if error.errno == errno.ECONNREFUSED and results[index] == "silent":
                results[index] = "refused"
        else:
            if protocol == "icmp" and struct.unpack_from("!BxxxH", data, 0 if is_v6 else 20) != (129 if is_v6 else 0, index):
                return
            results[index] = "answered"
        selector.unregister(client)
        client.close()

    code = client.connect_ex((item["address"], item["port"]))
    if code not in (0, errno.EINPROGRESS):
        raise OSError(code, json.dumps(item))
    if protocol != "tcp":
        try:
            client.send(b"%d" % index if protocol == "udp" else echo_request(index, is_v6))
        except OSError as error:
            # A filter on the sender's own link has dropped it.
            if error.errno != errno.ENOBUFS:
                raise
    selector.register(client, selectors.EVENT_READ, receive)


def handle_events(wait_s):
    events = selector.select(wait_s)
    for key, _ in events:
        key.data(key.fileobj)


for item in request["servers"]:
    serve(item)
for index, item in enumerate(request["attempts"]):
    attempt(index, item)
    handle_events(0)
before = None
while before != results:
    before, end = list(results), time.monotonic() + QUIET_S
    while time.monotonic() < end and before == results:
        handle_events(0.1)
json.dump(results, sys.stdout)
