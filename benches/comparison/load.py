"""Runs loadgen once, within a time limit, and measures the noise meanwhile."""

import json
import os
import re
import select
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .noise import CPUS, SERVER_CPU, Sample, take_sample
from .plan import Case
from .results import Run

REPOSITORY = Path(__file__).resolve().parents[2]
SETUP_PROGRESS = re.compile(r"(\d+) of (\d+) connections are ready$")
SETUP_DONE = "all brokers and clients are connected"


@dataclass(frozen=True)
class Limits:
    setup_s: float = 120
    # The setup ends early if no further connection becomes ready for this long.
    stalled_setup_s: float = 15
    # After the measured time, loadgen waits up to 24 s for responses, and then until the brokers are removed.
    drain_s: float = 30
    exit_s: float = 20


@contextmanager
def started(command: list[str], cpus: tuple[int, ...], **options: Any) -> Iterator["subprocess.Popen[bytes]"]:
    """Starts a process group, and kills it at the end of the block. Its leader also dies with this process."""
    pinned = ["taskset", "-c", ",".join(map(str, cpus)), "setpriv", "--pdeathsig", "KILL", *command]
    with subprocess.Popen(pinned, stdin=subprocess.DEVNULL, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


class _Output:
    """Reads the lines of a process, and copies them to a log."""

    def __init__(self, process: "subprocess.Popen[bytes]", log: Path) -> None:
        assert process.stdout
        self._pipe = process.stdout.fileno()
        self._log = log
        self._buffered = b""
        self.last_line = ""
        self.has_ended = False
        log.write_text("")

    def next_line(self, deadline: float) -> str | None:
        """Returns None at the deadline, and at the end of the output."""
        while b"\n" not in self._buffered:
            wait_s = deadline - time.monotonic()
            if self.has_ended or wait_s <= 0 or not select.select([self._pipe], [], [], wait_s)[0]:
                return None
            chunk = os.read(self._pipe, 65536)
            self.has_ended = not chunk
            self._buffered += chunk
            with self._log.open("ab") as log:
                log.write(chunk)
        line, _, self._buffered = self._buffered.partition(b"\n")
        self.last_line = line.decode(errors="replace")
        return self.last_line

    def skip_until(self, deadline: float) -> None:
        while self.next_line(deadline) is not None:
            pass


def _await_setup(output: _Output, limits: Limits) -> str | None:
    """Returns the reason if the setup fails."""
    deadline = end = time.monotonic() + limits.setup_s
    progress = ""
    while (line := output.next_line(deadline)) is not None:
        if line.startswith(SETUP_DONE):
            return None
        if (counts := SETUP_PROGRESS.search(line)) and line != progress:
            progress = line
            # When all are ready, the brokers fetch their first lists, and the line no longer changes.
            deadline = end if counts[1] == counts[2] else min(end, time.monotonic() + limits.stalled_setup_s)
    if output.has_ended:
        return f"loadgen ended: {output.last_line}"
    if deadline < end:
        return f"the setup made no progress for {limits.stalled_setup_s:g} s: {progress.removeprefix('setup: ')}"
    return f"the setup took more than {limits.setup_s:g} s"


def run_loadgen(
    loadgen: Path,
    server: str,
    case: Case,
    inputs: str,
    log: Path,
    limits: Limits,
    kill_server: Callable[[], None] = lambda: None,
) -> Run:
    """`kill_server` frees loadgen from a running server that takes too long to remove the brokers."""
    result_path = log.with_suffix(".loadgen")
    result_path.unlink(missing_ok=True)
    command = [str(loadgen), f"--server={server}", f"--server-cpus={SERVER_CPU}", f"--json={result_path}"]
    began = first = take_sample()
    with started(command + case.arguments, CPUS, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        output = _Output(process, log)
        problem = _await_setup(output, limits)
        if problem:
            last = take_sample()
        else:
            # loadgen starts 50 ms after its message, so the samples precede the measured time by that much.
            measured_from = time.monotonic() + case.warmup_s
            output.skip_until(measured_from)
            first = take_sample()
            output.skip_until(measured_from + case.duration_s)
            last = take_sample()
            output.skip_until(time.monotonic() + limits.drain_s)
            if not output.has_ended:
                kill_server()
                output.skip_until(time.monotonic() + limits.exit_s)
            problem = f"loadgen ended: {output.last_line}" if output.has_ended else "loadgen did not end in time"
    try:
        result = json.loads(result_path.read_text())
    except (OSError, ValueError):
        return _finish(inputs, began, first, last, None, problem)
    result_path.unlink()
    return _finish(inputs, began, first, last, result)


def _finish(
    inputs: str, began: Sample, first: Sample, last: Sample, result: dict[str, Any] | None, problem: str = ""
) -> Run:
    host, others = last.shares_since(first)
    # loadgen also sees kernel threads, and programs outside of this container.
    others = max(others, (result or {}).get("machine", {}).get("other_programs_share") or 0)
    took_s, jit_s = time.monotonic() - began.at_s, max(last.jit_s - first.jit_s, 0)
    return Run(inputs, round(host, 4), round(others, 4), round(took_s, 1), result, problem, round(jit_s, 3))
