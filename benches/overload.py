#!/usr/bin/env python3
"""Runs loadgen's scenario `overload` against two servers at the same time, with the same CPU quota for both.

Separate runs cannot compare two servers: each run derives its own quota, and a machine's speed changes between runs.
Here the servers alternate on one CPU within each period of 40 ms. Needs real-time priority, for example as root."""

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

PERIOD_S = 0.04
OVERLOAD_FROM_S, OVERLOAD_UNTIL_S = 10, 40
DURATION_S = 52
"""Covers the recovery, but not the expiry of dead brokers."""


class Run:
    """One loadgen process with its server."""

    def __init__(self, stack: ExitStack, command: list[str], server: str) -> None:
        self.server = server
        self.output = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "output"
        with self.output.open("w") as output:
            self.loadgen = subprocess.Popen([*command, "--server", server], stdout=output, stderr=output)
        stack.callback(self.loadgen.wait)
        stack.callback(self.loadgen.terminate)

    def has_reached(self, second: int) -> bool:
        if self.loadgen.poll() is not None:
            raise SystemExit(f"loadgen has ended early:\n{self.output.read_text()}")
        return f" {second} s: " in self.output.read_text()

    def server_group(self) -> int:
        """loadgen first starts a shell that cleans up after it, and then the server."""
        pid = self.loadgen.pid
        _shell, server = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return os.getpgid(int(server))

    def summary(self) -> str:
        self.loadgen.wait()
        text = self.output.read_text()
        reads = re.search(r"route read slower than 100ms in the whole run +(\d+) of (\d+) +\d+ +(\d+)", text)
        wrong = re.search(r"wrong responses and closed connections +(\d+)", text)
        p99 = re.search(r"([\d.]+ \w+) during,", text)
        if not (reads and wrong and p99):
            raise SystemExit(f"loadgen has no result:\n{text}")
        # Count the excluded reads too, because each loadgen takes the other run for a stall of the machine.
        slow = int(reads[1]) + int(reads[3])
        return f"{self.server}: p99 {p99[1]}, {slow} of {reads[2]} route reads over 100 ms, {wrong[1]} wrong responses"


def throttle(runs: list[Run], share: float) -> None:
    """Lets each server run for `share` of the time, while all runs are in their overload phase."""
    while sum(run.has_reached(OVERLOAD_FROM_S) for run in runs) < len(runs):
        time.sleep(PERIOD_S)
    groups = [run.server_group() for run in runs]
    with ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, os.sched_getaffinity(groups[0]))
        for group in groups:
            stack.callback(os.killpg, group, signal.SIGCONT)
        while not any(run.has_reached(OVERLOAD_UNTIL_S) for run in runs):
            for group in groups:
                os.killpg(group, signal.SIGCONT)
                time.sleep(PERIOD_S * share)
                os.killpg(group, signal.SIGSTOP)
                time.sleep(PERIOD_S * (1 / len(groups) - share))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, usage="%(prog)s SERVER SERVER [options]")
    parser.add_argument("servers", nargs=2, metavar="SERVER", help="a binary or a command, as for loadgen --server")
    parser.add_argument("--loadgen", default="target/release/loadgen")
    parser.add_argument("--brokers", type=int, default=7000)
    parser.add_argument("--percent", type=float, nargs="+", default=[10], help="CPU quota of each round, below 50")
    args = parser.parse_args()
    if not all(0 < percent < 50 for percent in args.percent):
        parser.error("--percent must be above 0 and below 50")
    if not shutil.which(args.loadgen):
        parser.error(f"{args.loadgen} is missing: build it, or give --loadgen")
    for stop in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        # Exit with an exception, so that no server stays paused.
        signal.signal(stop, lambda number, _frame: sys.exit(128 + number))
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO | os.SCHED_RESET_ON_FORK, os.sched_param(1))
    except PermissionError:
        raise SystemExit("Equal quotas need real-time priority. Run this as root.") from None
    scenario = ["--scenario=overload", "--overload=0", f"--brokers={args.brokers}", f"--duration={DURATION_S}s"]
    for percent in args.percent:
        with ExitStack() as stack:
            runs = [Run(stack, [args.loadgen, *scenario], server) for server in args.servers]
            throttle(runs, percent / 100)
            for run in runs:
                print(f"{percent:g} % of a CPU, {run.summary()}", flush=True)
        args.servers.reverse()


if __name__ == "__main__":
    main()
