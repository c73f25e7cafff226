#!/usr/bin/env python3
"""Measures the CPU time of a cluster's everyday requests, beside a server that only moves their bytes (the floor).

All servers share one CPU, and get the load in slices of milliseconds, in random order. For each server after the first,
the last figure is its time above the floor, as a share of the first one's. A mass start and a mass loss cannot be
sliced, so there all servers get each request at the same moment. The floor never uses TLS.

Brokers list application, retry and dead-letter topics in the order of Java's hash map. Except in a mass start, the
servers have seen these topics appear, a few at a time and in all clusters in turn. One application topic in a hundred
is ordered, and one consumer group in a hundred has been deleted."""

import argparse
import ctypes
import functools
import json
import os
import random
import resource
import shlex
import socket
import statistics
import struct
import subprocess
import tempfile
import time
import zlib
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from encrypted import Encrypted, Reconnecting

Connection = socket.socket | Encrypted
Requests = Callable[[int], bytes]
"""Makes the next request of the connection with this index."""

CPUS = sorted(os.sched_getaffinity(0))
RESPONSE = bytearray(1 << 22)
REGISTRATION_RESPONSE_BYTES = 150


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


class Server:
    def __init__(self, stack: ExitStack, port: int, command: list[str]) -> None:
        self.port, self.clock = port, ctypes.c_int()
        self.process = subprocess.Popen(["taskset", "-c", str(CPUS[0]), *command], stdout=subprocess.DEVNULL)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)
        ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(self.clock))
        for _ in range(200):
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    return
            time.sleep(0.05)
        raise SystemExit(f"{command[0]} does not listen")

    def connect(self, count: int) -> list[socket.socket]:
        return [socket.create_connection(("127.0.0.1", self.port)) for _ in range(count)]

    def cpu_us(self) -> float:
        time.sleep(0.0005)  # The clock of another process is exact only while that process sleeps.
        return time.clock_gettime(self.clock.value) * 1e6

    def memory(self) -> str:
        """The resident size includes pages of the binary, whose number depends on the kernel's page cache."""
        pages = Path(f"/proc/{self.process.pid}/statm").read_text().split()[1:3]
        resident, of_files = (int(count) * resource.getpagesize() / 2**20 for count in pages)
        return f"{resident:.1f} MiB ({resident - of_files:.1f} private)"


def frame(code: int, body: bytes = b"", **ext: str) -> bytes:
    fields = {"code": code, "extFields": ext, "flag": 0, "language": "JAVA", "opaque": 1}
    header = json.dumps(fields | {"serializeTypeCurrentRPC": "JSON", "version": 479}, separators=(",", ":")).encode()
    return struct.pack(">II", 4 + len(header) + len(body), len(header)) + header + body


def call(sock: Connection, request: bytes, is_floor: bool = False) -> int:
    """Returns the size of the response."""
    sock.sendall(request)
    return receive(sock, is_floor)


def receive(sock: Connection, is_floor: bool) -> int:
    size = sock.recv_into(RESPONSE, int.from_bytes(sock.recv(4, socket.MSG_WAITALL)), socket.MSG_WAITALL)
    if size == 0 or not (is_floor or b'"code":0' in RESPONSE[:40]):
        raise SystemExit(f"a request has failed: {bytes(RESPONSE[: min(size, 200)])!r}")
    return 4 + size


class Topic(NamedTuple):
    name: str
    queues: int = 8
    perm: int = 6
    attributes: str = ""
    is_deleted: bool = False
    """Its brokers no longer list it, but its route stays."""


def topics_of(part: int, count: int) -> list[Topic]:
    """In the order of their creation. Of ten, about five are retry topics and one is a dead-letter topic."""
    dice, topics = random.Random(part), []
    for number in range(count):
        name = f"orders_{part}_topic_{number:05}"
        is_rare = number % 100 == 0
        kinds = [
            Topic(name, dice.choice([4, 8, 8, 16]), attributes='"message.type":"FIFO"' if is_rare else ""),
            Topic(f"%RETRY%{name}", 1, is_deleted=is_rare),
            Topic(f"%DLQ%{name}", 1, 2),
        ]
        topics += dice.choices(kinds, [4, 5, 1])
    return topics


@functools.cache
def java_hash(name: str) -> int:
    code = functools.reduce(lambda code, byte: (31 * code + byte) & 0xFFFFFFFF, name.encode(), 0)
    return code ^ code >> 16


def table(topics: list[Topic], has_deleted: bool = False) -> str:
    buckets = 1 << (len(topics) * 4 // 3).bit_length()
    in_order = sorted(topics, key=lambda topic: java_hash(topic.name) % buckets)
    return ",".join(
        f'"{name}":{{"attributes":{{{attributes}}},"order":false,"perm":{perm},"readQueueNums":{queues},'
        f'"topicFilterType":"SINGLE_TAG","topicName":"{name}","topicSysFlag":0,"writeQueueNums":{queues}}}'
        for name, queues, perm, attributes, is_deleted in in_order
        if has_deleted or not is_deleted
    )


def registration(broker: int, cluster: int, topics: str, version: int = 1, is_4x: bool = False) -> bytes:
    mapping_version = f'"mappingDataVersion":{{"counter":0,"stateVersion":0,"timestamp":{time.time_ns() // 10**6}}},'
    body = (
        '{"filterServerList":[],"topicConfigSerializeWrapper":{'
        f'"dataVersion":{{"counter":{version},"stateVersion":0,"timestamp":1}},{"" if is_4x else mapping_version}'
        f'"topicConfigTable":{{{topics}}},"topicQueueMappingDetailMap":{{}},"topicQueueMappingInfoMap":{{}}}}}}'
    ).encode()
    return frame(
        103,
        body,
        brokerName=f"broker-{broker // 2}",
        brokerAddr=f"192.0.2.1:{10000 + broker}",
        clusterName=f"C{cluster}",
        brokerId=str(broker % 2),
        haServerAddr="192.0.2.1:1",
        heartbeatTimeoutMillis="3000000",
        compressed="false",
        bodyCrc32=str(zlib.crc32(body) & 0x7FFFFFFF),
    )


def report(name: str, slices: list[list[float]]) -> None:
    """Each slice has the microseconds of the floor, and then those of each server."""
    cells = [f"floor {statistics.median(us[0] for us in slices):6.1f} us"]
    ratios = [statistics.median(us[side] / us[0] for us in slices) for side in range(1, len(slices[0]))]
    cells += [f"{ratios[0]:5.2f}", *(f"{it:5.2f} ({(it - 1) / (ratios[0] - 1):.2f})" for it in ratios[1:])]
    print(f"{name:44}", *cells, sep="  ", flush=True)


class Bench:
    """Fresh servers, which all get the same requests."""

    def __init__(self, stack: ExitStack, options: argparse.Namespace) -> None:
        self.options, self.folder = options, stack.enter_context(tempfile.TemporaryDirectory())
        source = Path(__file__).with_name("floor.c")
        subprocess.run(["cc", "-std=gnu23", "-O2", source, "-o", f"{self.folder}/floor"], check=True)
        self.servers: list[Server] = []
        for command in options.servers:
            port = free_port()
            settings = [f"-DlistenPort={port}", "-DbindAddress=127.0.0.1", f"-Duser.home={self.folder}/{port}"]
            settings += ["-DserverChannelMaxIdleTimeSeconds=3000"]
            self.servers.append(Server(stack, port, shlex.split(command) + settings))

    def connect(self, count: int) -> list[list[socket.socket]]:
        return [server.connect(count) for server in self.servers]

    def connect_with_tls(self, count: int, kind: type[Encrypted] = Encrypted) -> list[list[Encrypted]]:
        return [[kind(server.port) for _ in range(count)] for server in self.servers]

    def start_floor(self, stack: ExitStack, response_bytes: int) -> Server:
        port = free_port()
        return Server(stack, port, [f"{self.folder}/floor", str(port), str(response_bytes)])

    def register(self, parts: list[list[Topic]], cluster_size: int, request: Requests) -> list[list[socket.socket]]:
        """Each part of the topics belongs to 20 brokers. The first of them announces the topics as they appear."""
        count = 20 * len(parts)
        brokers = self.connect(count)

        def send(index: int, data: bytes) -> None:
            for sockets in brokers:
                call(sockets[index], data)

        for first in range(0, len(parts[0]), 2):
            for index, topics in zip(range(0, count, 20), parts, strict=True):
                entries = table(topics[first : first + 2], has_deleted=True)
                send(index, registration(index, index // cluster_size, entries, version=0))
        complete = [table(topics, has_deleted=True) for topics in parts]
        for index in range(count):
            send(index, registration(index, index // cluster_size, complete[index // 20], version=0))
        for index in [*range(count)] * 2:
            send(index, request(index))
        return brokers

    def measure(self, name: str, sockets: Sequence[Sequence[Connection]], request: Requests, per_slice: int) -> None:
        if self.options.only not in name:
            return
        with ExitStack() as stack:
            count, floor = len(sockets[0]), self.start_floor(stack, call(sockets[0][0], request(0)))
            sides = [(floor, floor.connect(count)), *zip(self.servers, sockets, strict=True)]
            for index in range(count):
                data = request(index)
                for server, connections in sides:
                    call(connections[index], data, server is floor)
            slices = self.alternate(sides, request, per_slice)
        report(name, slices)

    def alternate(
        self, sides: list[tuple[Server, Sequence[Connection]]], request: Requests, per_slice: int
    ) -> list[list[float]]:
        """Returns the microseconds for one request, for each slice and side."""
        slices: list[list[float]] = []
        end = time.monotonic() + self.options.seconds
        while time.monotonic() < end:
            batch = [(index, request(index)) for index in random.choices(range(len(sides[0][1])), k=per_slice)]
            slices.append([0.0] * len(sides))
            for side in random.sample(range(len(sides)), len(sides)):
                server, connections = sides[side]
                before = server.cpu_us()
                for index, data in batch:
                    call(connections[index], data, side == 0)
                    time.sleep(0.00005)  # The server sleeps between requests, as in a steady cluster.
                slices[-1][side] = (server.cpu_us() - before) / per_slice
        return slices

    def report_memory(self) -> None:
        time.sleep(3)  # The servers return free memory every two seconds.
        print(f"{'memory at rest':44}", *(server.memory() for server in self.servers), sep="  ")


def many_topics(bench: Bench) -> None:
    parts = [topics_of(cluster, 10000) for cluster in range(10)]
    tables, versions = [text for text in map(table, parts) for _ in range(20)], [1] * 200

    def repeated(i: int) -> bytes:
        return registration(i, i // 20, tables[i], versions[i])

    def with_new_topic(master: int) -> bytes:
        """A 5.x broker sends a new topic alone. Its next periodic registration has it somewhere among the others."""
        i = master * 2
        versions[i] += 1
        new, old = table([Topic(f"new_{versions[i]}")]), tables[i]
        for sockets in brokers:
            call(sockets[i], registration(i, i // 20, new, versions[i]))
        at = old.index('},"', old.index("writeQueueNums", random.randrange(len(old) - 999))) + 2
        tables[i] = f"{old[:at]}{new},{old[at:]}"
        return repeated(i)

    def read(_: int) -> bytes:
        return frame(105, topic=random.choice(random.choice(parts)).name)

    brokers, clients = bench.register(parts, 20, repeated), bench.options.clients
    bench.measure("read: one topic, one client", bench.connect(1), lambda _: frame(105, topic=parts[0][0].name), 40)
    bench.measure(f"read: 100,000 topics, {clients:,} clients", bench.connect(clients), read, 40)
    bench.measure("repeated registration: 10,000 topics", brokers, repeated, 2)
    bench.measure("registration: 10,000 topics, one of them new", [it[::2] for it in brokers], with_new_topic, 1)
    bench.report_memory()
    bench.measure("TLS: new connection, and one read", bench.connect_with_tls(1, Reconnecting), read, 5)
    # This comes last, because its brokers leave with their new connections.
    bench.measure("TLS: repeated registration, 10,000 topics", bench.connect_with_tls(20), repeated, 2)


def many_brokers(bench: Bench) -> None:
    parts = [topics_of(part, 200) for part in range(250)]
    tables = [table(topics) for topics in parts]

    def repeated(i: int, is_4x: bool = False) -> bytes:
        return registration(i, i // 1000, tables[i // 20], is_4x=is_4x)

    brokers = bench.register(parts, 1000, repeated)
    bench.measure("repeated registration: 200 topics", brokers, repeated, 20)
    bench.measure("repeated registration: 200 topics, from 4.x", brokers, lambda i: repeated(i, True), 20)
    for sockets in brokers:
        call(sockets[0], frame(106))  # A first poll gets every broker, but the floor takes its size from the next.
    bench.measure("poll without changes: 5,000 brokers", brokers, lambda _: frame(106), 20)
    bench.measure("full list of 5,000 brokers", brokers, lambda _: frame(106, rawTables="true"), 10)
    bench.report_memory()
    bench.measure("TLS: full list of 5,000 brokers", bench.connect_with_tls(50), lambda _: frame(106), 10)


def cpu_us_at_rest(servers: list[Server]) -> list[float]:
    """Waits until the servers have also finished their background work, some of which begins after a second."""
    for _ in range(60):
        before = sum(server.cpu_us() for server in servers)
        time.sleep(1.2)
        after = [server.cpu_us() for server in servers]
        if sum(after) < before + 10_000 * len(servers):
            return after
    raise SystemExit("the servers are still busy after a minute")


def mass_round(options: argparse.Namespace, requests: list[bytes]) -> tuple[list[float], list[float]]:
    """Returns the microseconds for each broker of a mass start and of a mass loss, for the floor and each server."""
    with ExitStack() as stack:
        bench = Bench(stack, options)
        servers = [bench.start_floor(stack, REGISTRATION_RESPONSE_BYTES), *bench.servers]
        brokers = list(zip(*(server.connect(len(requests)) for server in servers), strict=True))
        empty = cpu_us_at_rest(servers)
        for sockets, request in zip(brokers, requests, strict=True):
            for sock in sockets:
                sock.sendall(request)
        for sockets in brokers:
            for side, sock in enumerate(sockets):
                receive(sock, side == 0)
        time.sleep(5)  # A server that was behind keeps the brokers whose connections close in this time.
        full = cpu_us_at_rest(servers)
        for sockets in brokers:
            for sock in sockets:
                sock.close()
        left = cpu_us_at_rest(servers)
        for [reader] in bench.connect(1):
            with reader:
                size = call(reader, frame(106))
            if b"broker-" in RESPONSE[: size - 4]:
                raise SystemExit("a server keeps brokers whose connections have closed")
    count = len(requests)
    start = [(after - before) / count for before, after in zip(empty, full, strict=True)]
    return start, [(after - before) / count for before, after in zip(full, left, strict=True)]


def mass_changes(options: argparse.Namespace) -> None:
    """Each group has 200 of its cluster's 10,000 topics, so that a topic is on about ten groups."""
    names = ["mass start: 5,000 brokers", "mass loss: 5,000 brokers"]
    if not any(options.only in name for name in names):
        return
    requests, clusters = [], [topics_of(cluster, 10000) for cluster in range(5)]
    for group in range(2500):
        cluster = group // 500
        topics = table(random.sample(clusters[cluster], 200))
        requests += [registration(2 * group + member, cluster, topics) for member in (0, 1)]
    random.shuffle(requests)
    rounds = [mass_round(options, requests) for _ in range(3)]
    for index, name in enumerate(names):
        report(name, [figures[index] for figures in rounds])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("servers", nargs="+", metavar="COMMAND", help="for example 'namesrv --io epoll'")
    parser.add_argument("--seconds", type=float, default=8, help="duration of each load (default: 8)")
    parser.add_argument("--clients", type=int, default=8000, help="connections that read routes (default: 8000)")
    parser.add_argument("--only", default="", metavar="TEXT", help="measure only the loads whose name has this text")
    options = parser.parse_args()
    needed = (len(options.servers) + 1) * max(options.clients + 300, 5100)
    allowed = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if len(CPUS) < 2 or allowed < needed:
        parser.error(f"this needs two CPUs and {needed} file descriptors (ulimit -Hn is {allowed})")
    resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, allowed))
    os.sched_setaffinity(0, {CPUS[-1]})
    for cluster in (many_topics, many_brokers):
        with ExitStack() as stack:
            cluster(Bench(stack, options))
    mass_changes(options)


if __name__ == "__main__":
    main()
