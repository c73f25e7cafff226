"""Runs the servers and loadgen, and measures the noise of the machine meanwhile."""

import argparse
import json
import math
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from .loads import JAVA_WARM_UP, Load
from .runs import JAVA_PREFIX, Run

REPOSITORY = Path(__file__).resolve().parents[2]
BEGAN_S = time.monotonic()
DEFAULT_HEAP = "4g"
SERVER_CPU = 0
CPUS = (SERVER_CPU, 1)
BOOT_LIMIT_S = 60
# After the measured time, loadgen waits up to 24 s for responses, and then until the brokers are removed.
DRAIN_LIMIT_S = 30
# A JVM is idle when it uses at most IDLE_CPU_S in IDLE_WINDOW_S. If it stays busy, it is replaced.
IDLE_CPU_S, IDLE_WINDOW_S, IDLE_LIMIT_S = 0.025, 0.4, 40
TICKS_PER_S = os.sysconf("SC_CLK_TCK")
PF_KTHREAD = 0x200000


def read_stat(process: Path) -> list[bytes]:
    """Returns the fields of /proc/PID/stat that follow the name, or none if the process has ended."""
    try:
        return (process / "stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return []


def cpu_seconds(stat: list[bytes]) -> float:
    """Includes the children that the process has waited for."""
    return sum(map(int, stat[11:15])) / TICKS_PER_S


class Sample:
    """The CPU time that the host, other programs and the JIT compilers have taken so far."""

    def __init__(self, proc: Path = Path("/proc")) -> None:
        stats = {int(name): stat for name in os.listdir(proc) if name.isdigit() and (stat := read_stat(proc / name))}

        def is_own(pid: int) -> bool:
            return pid == os.getpid() or pid in stats and is_own(int(stats[pid][1]))

        self.at_s = time.monotonic()
        # Kernel threads work for the load: they deliver its packets and write the server's log.
        others = (stat for pid, stat in stats.items() if not int(stat[6]) & PF_KTHREAD and not is_own(pid))
        self.others_s = sum(map(cpu_seconds, others))
        lines = {line.split()[0]: line.split() for line in (proc / "stat").read_text().splitlines()}
        self.stolen_s = sum(int(lines[f"cpu{cpu}"][8]) for cpu in CPUS) / TICKS_PER_S
        self.jit_s = 0.0
        for pid in filter(is_own, stats):
            with suppress(OSError):
                for thread in (proc / f"{pid}/task").iterdir():
                    with suppress(OSError):
                        if b" CompilerThre" in (thread / "comm").read_bytes():
                            self.jit_s += int((thread / "schedstat").read_text().split()[0]) / 1e9


def say(message: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - BEGAN_S), 60)
    print(f"{minutes:2}:{seconds:02} {message}", file=sys.stderr)


@contextmanager
def started(command: list[str], cpus: tuple[int, ...], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Starts a process that is killed at the end of the block, or when this process dies."""
    pinned = ["taskset", "-c", ",".join(map(str, cpus)), "setpriv", "--pdeathsig", "KILL", *command]
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("wb") as file, subprocess.Popen(pinned, stdout=file, stderr=file, start_new_session=True) as process:
        try:
            yield process
        finally:
            process.kill()


def await_line(process: subprocess.Popen[bytes], log: Path, line: bytes, limit_s: float = math.inf) -> bool:
    deadline = time.monotonic() + limit_s
    while line not in log.read_bytes():
        if process.poll() is not None or time.monotonic() > deadline:
            return False
        time.sleep(0.01)
    return True


class Server:
    """A server that loadgen starts for each run. `target` is the value of its `--server`."""

    def __init__(self, target: str, options: argparse.Namespace) -> None:
        self.target = target
        self.options = options

    def prepare(self) -> None:
        """Called for all servers before a round, so that no warm-up separates the runs of a pair."""

    def close(self) -> None:
        """Ends a server that outlives its runs."""

    def measure(self, load: Load, stem: Path) -> Run:
        """Runs loadgen once. Stores its output, its result and the `Run` in files that are named like `stem`."""
        load = load.shrunk() if self.options.trial else load
        log, result = stem.with_suffix(".txt"), stem.with_suffix(".json")
        result.unlink(missing_ok=True)
        command = [self.options.loadgen, f"--server={self.target}", f"--server-cpus={SERVER_CPU}", f"--json={result}"]
        first = Sample()
        with started(command + load.arguments, CPUS, log) as loadgen:
            # loadgen limits the time of its setup, and starts the load 50 ms after this line.
            if await_line(loadgen, log, b"all brokers and clients are connected"):
                end_s = time.monotonic() + load.warmup_s + load.duration_s
                time.sleep(load.warmup_s)
                first = Sample()
                time.sleep(max(end_s - time.monotonic(), 0))
            last = Sample()
            try:
                loadgen.wait(DRAIN_LIMIT_S)
            except subprocess.TimeoutExpired:
                # A saturated JVM takes too long to remove the brokers. loadgen writes its result once the JVM is gone.
                self.close()
                with suppress(subprocess.TimeoutExpired):
                    loadgen.wait(DRAIN_LIMIT_S)
        written = json.loads(result.read_text()) if result.exists() else {}
        if not written:
            say(f"loadgen gave no result. {log} ends with: {''.join(log.read_text().splitlines()[-1:])}")
        # loadgen also sees programs outside of this container. But its share is too low under load: it subtracts
        # CPU times that include soft interrupts from a total that does not.
        reported_share = written.get("machine", {}).get("other_programs_share") or 0
        available_s = (last.at_s - first.at_s) * len(CPUS)
        host_share = (last.stolen_s - first.stolen_s) / available_s
        others_share = max((last.others_s - first.others_s) / available_s, reported_share)
        run = Run(written, load.duration_s, host_share, others_share, max(last.jit_s - first.jit_s, 0))
        stem.with_suffix(".run").write_text(json.dumps(vars(run)))
        return run


class WarmJava(Server):
    """A JVM that is stopped with SIGSTOP between its runs, which keeps its compiled code and its heap."""

    def __init__(self, heap: str, options: argparse.Namespace) -> None:
        super().__init__("", options)
        self.heap = heap
        self.name = JAVA_PREFIX + heap
        self.resources = ExitStack()
        self.process: subprocess.Popen[bytes] | None = None

    def prepare(self) -> None:
        self.send_signal(signal.SIGCONT)
        # The JVM may still be removing the brokers of its last run.
        if not self.await_idle():
            self.start()
        self.send_signal(signal.SIGSTOP)

    def close(self) -> None:
        self.resources.close()

    def measure(self, load: Load, stem: Path) -> Run:
        self.send_signal(signal.SIGCONT)
        run = super().measure(load, stem)
        self.send_signal(signal.SIGSTOP)
        return run

    def send_signal(self, number: int) -> None:
        if self.process:
            self.process.send_signal(number)

    def start(self) -> None:
        self.close()
        say(f"starting {self.name}")
        folder = self.resources.enter_context(tempfile.TemporaryDirectory(prefix="figures-java-"))
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        self.target = f"127.0.0.1:{port}"
        log = self.options.out / "warm-up" / f"{self.name}.txt"
        heap = "" if self.heap == DEFAULT_HEAP else self.heap
        command = ["env", f"HEAP={heap}", f"{REPOSITORY}/benches/java-server", self.options.java, folder, str(port)]
        self.process = self.resources.enter_context(started(command, (SERVER_CPU,), log))
        if not await_line(self.process, log, b"boot success", BOOT_LIMIT_S):
            sys.exit(f"Java's NameServer did not start. Its output is in {log}")
        for load in JAVA_WARM_UP:
            run = super().measure(load, log.with_name(f"{self.name}-{load.name}"))
            say(f"warm-up of {self.name}, {load.name}: {run}")
            # The last load may be too heavy for a small heap. The measured run then reports that.
            if not (run.result and self.await_idle()) and load is not JAVA_WARM_UP[-1]:
                sys.exit(f"{self.name} failed or stayed busy in its warm-up. See {log.parent}")

    def await_idle(self) -> bool:
        deadline, before_s = time.monotonic() + IDLE_LIMIT_S, -math.inf
        while self.process and self.process.poll() is None and time.monotonic() < deadline:
            now_s = cpu_seconds(read_stat(Path(f"/proc/{self.process.pid}")))
            if now_s - before_s <= IDLE_CPU_S:
                return True
            before_s = now_s
            time.sleep(IDLE_WINDOW_S)
        return False
