"""The firewall's cost on a node with 200 routed NICs, each in a group of its own with 50 rules.

The guests are paused. This process writes to one tap device and reads from another, as QEMU would for two guests.
"""

import contextlib
import ctypes
import fcntl
import json
import os
import socket
import statistics
import struct
import time
from pathlib import Path

from bare_qemu import Monitor

GUESTS, NICS, RULES, MEMBERS = 25, 8, 50, 1000
ROUNDS, TURN_S = 5, 0.5
# The port of a group's first rule and of its last inbound one, and the payloads of a frame and of a TSO packet.
PORTS = {"first": 1002, "last": 1000 + 2 * (RULES - 1)}
SIZES = {"1448 B": 1448, "64 KiB": 45 * 1448}
CLONE_NEWNET, SYS_PIDFD_GETFD, TUNSETOFFLOAD, CSUM_AND_TSO4 = 0x40000000, 438, 0x400454D0, 3
SYN, ACK = 0x02, 0x10
LIBC = ctypes.CDLL(None, use_errno=True)
ADD = "gnt instance add -t diskless -m 32M -o none -H accel=tcg,nic_type=e1000"


@contextlib.contextmanager
def own_network(bench):
    with open("/proc/self/ns/net") as original:
        if LIBC.unshare(CLONE_NEWNET):
            raise SystemExit("cannot create a network namespace: run the firewall's benchmark as root")
        try:
            bench.run("ip link set lo up && echo 1 >/proc/sys/net/ipv4/ip_forward")
            yield
        finally:
            LIBC.setns(original.fileno(), CLONE_NEWNET)


class End:
    """A guest's first NIC."""

    def __init__(self, bench, guest, stack):
        uuid = bench.run(f"gnt instance list --no-headers -o uuid g{guest}")
        pid = int((bench.work / f"c/node2/state/node/qemu/{uuid}/pid").read_text())
        self.ip, self.mac = socket.inet_aton(f"10.9.{guest}.1"), bytes([0xAA, 0, 0, 0, guest, 1])
        device = json.loads(bench.run(f"ip -json route get 10.9.{guest}.1"))[0]["dev"]
        bench.run(f"ip neighbour replace 10.9.{guest}.1 lladdr {self.mac.hex(':')} dev {device}")
        infos = Path(f"/proc/{pid}/fdinfo").iterdir()
        number = next(int(it.name) for it in infos if f"iff:\t{device}\n" in it.read_text())
        process = os.pidfd_open(pid)
        self.fd = LIBC.syscall(SYS_PIDFD_GETFD, process, number, 0)
        stack.callback(os.close, process)
        stack.callback(os.close, self.fd)
        fcntl.ioctl(self.fd, TUNSETOFFLOAD, CSUM_AND_TSO4)

    def frame(self, other, ports, flags, size=0):
        """A TCP segment whose checksum and segmentation are left to the receiver, as a virtio driver sends it."""
        header = struct.pack("!BBHHHBBH4s4s", 0x45, 0, 40 + size, 0, 0x4000, 64, 6, 0, self.ip, other.ip)
        checksum = struct.pack("!H", 0xFFFF - sum(struct.unpack("!10H", header)) % 0xFFFF)
        tcp = struct.pack("!HHIIBBHHH", *ports, 1 if flags & SYN else 2, 2 if flags & ACK else 0, 0x50, flags, 65535, 0, 0)
        offload = struct.pack("<BBHHHH", 1, size > 1448, 54, 1448 * (size > 1448), 34, 16)
        ethernet = b"\xfe" + self.mac[1:] + self.mac + b"\x08\x00"
        return offload + ethernet + header[:10] + checksum + header[12:] + tcp + bytes(size)

    def drain(self):
        time.sleep(0.05)
        with contextlib.suppress(BlockingIOError):
            while os.read(self.fd, 1 << 17):
                pass


def rate(client, server, ports, size):
    """Opens a connection, and returns the Gbit/s of its payload. A dropped packet raises BlockingIOError."""
    for sender, receiver, order, flags in ((client, server, 1, SYN), (server, client, -1, SYN | ACK), (client, server, 1, ACK)):
        os.write(sender.fd, sender.frame(receiver, ports[::order], flags))
        receiver.drain()
    frame, buffers, count = client.frame(server, ports, ACK, size), [bytearray(1 << 17)], 0
    began = time.perf_counter()
    while time.perf_counter() < began + TURN_S:
        for _ in range(200):
            os.write(client.fd, frame)
            os.readv(server.fd, buffers)
        count += 200
    return count * size * 8 / (time.perf_counter() - began) / 1e9


def add_guests(bench):
    rules = " ".join(f"--rule 'in tcp/{1000 + 2 * it} from 10.9.0.0/16'" for it in range(1, RULES))
    for guest in range(1, GUESTS + 1):
        nics = []
        for nic in range(NICS):
            bench.run(f"gnt firewall add g{guest}-{nic} {rules} --rule 'out any to any'")
            nics.append(f"--net {nic}:mode=routed,ip=10.9.{guest}.{nic + 1},mac=aa:00:00:00:{guest:02x}:0{nic + 1}")
        bench.run(f"{ADD} -n node2 {' '.join(nics)} g{guest}")
        uuid = bench.run(f"gnt instance list --no-headers -o uuid g{guest}")
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(f"{bench.work}/c/node2/run/{uuid}.o")
            Monitor(connection).ask("stop")


def attach_groups(bench):
    for guest in range(1, GUESTS + 1):
        flags = " ".join(f"--net {nic}:security_groups=g{guest}-{nic}" for nic in range(NICS))
        bench.run(f"gnt instance modify {flags} g{guest}")


def set_filtering(bench, is_on):
    """Without its daemon and its ruleset, the node neither filters nor tracks any packet."""
    is_owned = "nft list tables | grep -q owned"
    if is_on:
        bench.run(f"muster-devcluster start node2 && {is_owned} && gnt node list --live")
    else:
        bench.run(f"muster-devcluster kill node2; while {is_owned}; do sleep 0.1; done; nft flush ruleset")


def throughput(bench, stack):
    client, server = End(bench, 1, stack), End(bench, 2, stack)
    # QEMU takes one frame for its paused guest, and then stops reading.
    for sender, receiver in ((client, server), (server, client)):
        os.write(sender.fd, sender.frame(receiver, (9, 9), SYN))
        receiver.drain()
    cases = [(rule, size) for size in SIZES for rule in PORTS]
    turns = {(case, is_on): [] for case in cases for is_on in (False, True)}
    for turn in range(2 * ROUNDS):
        is_on = turn % 2 == 1
        set_filtering(bench, is_on)
        for index, case in enumerate(cases):
            turns[case, is_on].append(rate(client, server, (20000 + 10 * turn + index, PORTS[case[0]]), SIZES[case[1]]))
    print(f"{'':24}Gbit/s  unfiltered  ratio  ns added per packet")
    for rule, size in cases:
        own, bare = (statistics.median(turns[(rule, size), is_on]) for is_on in (True, False))
        added = SIZES[size] * 8 * (1 / own - 1 / bare)
        print(f"{size:8}{rule + ' rule':14}{own:8.1f}{bare:12.1f}{own / bare:7.2f}{added:9.0f}", flush=True)
        bench.rows[f"firewall/{size} {rule}"] = {"gbit_s": own, "bare_gbit_s": bare, "ratio": own / bare}


def timed(bench, title, line):
    began = time.monotonic()
    bench.run(line)
    seconds = time.monotonic() - began
    print(f"{title:44}{seconds:6.2f} s", flush=True)
    bench.rows[f"firewall/{title}"] = {"wall": seconds}


def add_member(number):
    """Returns a command that adds an instance with eight members of the group `many`."""
    nics = " ".join(f"--net {nic}:mode=routed,ip=10.8.{number}.{nic + 1},security_groups=many" for nic in range(NICS))
    return f"{ADD} --no-start --ignore-capacity -n node3 {nics} m{number}"


def changes(bench):
    timed(bench, "a new rule", "gnt firewall modify --add-rule 'in tcp/22 from group:many' g1-0")
    # A rule that is written again gets another handle.
    rules = "nft --handle --stateless --terse list ruleset"
    before = bench.run(rules)
    timed(bench, "an instance that joins a group of 1,000", add_member(MEMBERS // NICS))
    if bench.run(rules) != before or f"10.8.{MEMBERS // NICS}.1" not in bench.run("nft list sets"):
        raise SystemExit("a new member has changed more than a set, or not the set")
    bench.run("gnt instance shutdown --timeout 0 g3")
    timed(bench, "the start of a guest with 8 NICs", "gnt instance start g3")


def measure(bench):
    with own_network(bench), bench.cluster(), contextlib.ExitStack() as stack:
        bench.run("gnt cluster modify --ipolicy-vcpu-ratio 1000 && gnt firewall add many")
        for number in range(MEMBERS // NICS):
            bench.run(add_member(number))
        add_guests(bench)
        attach_groups(bench)
        throughput(bench, stack)
        changes(bench)
