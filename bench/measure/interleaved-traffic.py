# Measures TCP between several pairs of network namespaces, which take turns every few milliseconds. So other load on the
# machine slows all pairs alike. One thread on one CPU is both ends, so the kernel's work at both ends adds up.
# Usage: interleaved-traffic.py ROUNDS FIRST_PORT '[{"client": NETNS, "server": NETNS, "address": OF_SERVER}, …]'
# Prints {"bits": …, "connections": …, "requests": …}, each with the rates per second by pair and round. Uses the ports up to FIRST_PORT + ROUNDS.
# A pair whose address is translated has fixed ports instead: "port" for the client, and "target" for the server.
import contextlib, ctypes, json, os, random, select, socket, sys, time

ROUNDS, FIRST_PORT, PAIRS = int(sys.argv[1]), int(sys.argv[2]), json.loads(sys.argv[3])
CONNECTIONS, REQUESTS, BYTES = 30, 50, 4 << 20
BLOCK = bytearray(128 << 10)  # As in iperf3
libc = ctypes.CDLL(None)


def enter(netns):
    with open(netns) as file:
        assert libc.setns(file.fileno(), 0) == 0


def listen(pair, port):
    """Leaves the thread in the client's namespace."""
    enter(pair["server"])
    if "target" in pair:
        # It stays open, because bind() would walk through all the port's connections in TIME_WAIT.
        if "listener" not in pair:
            pair["listener"] = socket.create_server(("", pair["target"]))
        server = contextlib.nullcontext(pair["listener"])
    else:
        server = socket.create_server((pair["address"], port))
    enter(pair["client"])
    return server


def destination(pair, server):
    return pair["address"], pair.get("port", server.getsockname()[1])


def connections(pair, round):
    # On a new port, no connection meets the TIME_WAIT of an earlier round.
    with listen(pair, FIRST_PORT + 1 + round) as server:
        address = destination(pair, server)
        began = time.perf_counter()
        for _ in range(CONNECTIONS):
            with socket.socket() as client:
                client.connect(address)
                with server.accept()[0] as accepted:
                    accepted.send(b"x")
                assert client.recv(1)
        return CONNECTIONS / (time.perf_counter() - began)


def transfer(sender, receiver):
    total, began = 0, time.perf_counter()
    while total < BYTES:
        try:
            left = sender.send(BLOCK, socket.MSG_DONTWAIT)
        except BlockingIOError:
            # All was received, but not acknowledged yet.
            assert select.select([], [sender], [], 10)[1]
            continue
        total += left
        while left > 0:
            left -= receiver.recv_into(BLOCK)
    return 8 * total / (time.perf_counter() - began)


def bits(pair, _):
    # Connections differ in speed by chance, so each round has its own. The first transfer opens its window.
    with listen(pair, FIRST_PORT) as server, socket.create_connection(destination(pair, server)) as sender:
        sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with server.accept()[0] as receiver:
            transfer(sender, receiver)
            return transfer(sender, receiver)


def requests(pair, _):
    with listen(pair, FIRST_PORT) as server, socket.create_connection(destination(pair, server)) as client:
        with server.accept()[0] as accepted:
            began = time.perf_counter()
            for _ in range(REQUESTS):
                client.send(b"x")
                accepted.send(accepted.recv(1))
                assert client.recv(1)
            return REQUESTS / (time.perf_counter() - began)


def interleave(measure):
    rates = [[] for _ in PAIRS]
    for round in range(ROUNDS):
        for i in random.sample(range(len(PAIRS)), len(PAIRS)):
            rates[i].append(measure(PAIRS[i], round))
        time.sleep(0.005)  # Other processes get the CPU only here.
    return rates


os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
print(json.dumps({measure.__name__: interleave(measure) for measure in (bits, connections, requests)}))
