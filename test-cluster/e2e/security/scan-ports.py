"""Prints the TCP ports of an address that accept a connection. Usage: scan-ports.py ADDRESS"""
import select
import socket
import sys

BATCH = 1000
address = sys.argv[1]
family = socket.AF_INET6 if ":" in address else socket.AF_INET

for first in range(1, 65536, BATCH):
    waiting, poll = {}, select.poll()
    for port in range(first, min(first + BATCH, 65536)):
        client = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        client.connect_ex((address, port))
        waiting[client.fileno()] = (client, port)
        poll.register(client, select.POLLOUT)
    # A dropped connection never ends. The wait outlasts the second SYN.
    while waiting and (events := poll.poll(2000)):
        for descriptor, _ in events:
            poll.unregister(descriptor)
            client, port = waiting.pop(descriptor)
            if client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0:
                print(port)
            client.close()
    for client, _ in waiting.values():
        client.close()
