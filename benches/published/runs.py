"""Decides which runs count, and how."""

import json
import math
import statistics
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from .loads import CPU, LATENCIES, P99, Figure

OURS = "namesrv"
JAVA_PREFIX = "java-"
# Above this CPU usage, latency mostly shows how close a server is to saturation, so it is not compared.
LATENCY_CPU_PERCENT = 50
# A run is noisy for latency if the machine's stalls have raised its p50 or p99 by more than this factor.
MAX_STALL_FACTOR = 1.25
# A server that fails this share of the requests in its first run leaves that load. A noisy run gets one retry.
HOPELESS_SHARE = 0.1


@dataclass(frozen=True)
class Run:
    # loadgen's result, or an empty one if it gave none.
    result: dict[str, Any]
    duration_s: int
    # Shares of both CPUs' time that went to the host of the virtual machine, and to other programs.
    host_share: float
    others_share: float
    jit_s: float

    def get(self, metric: str) -> Any:
        value: Any = self.result
        for key in metric.split("."):
            value = value.get(key) if value else None
        return value

    def without_jit(self) -> Run:
        """Subtracts the CPU time of the JIT compiler, which a JVM hardly needs after hours of uptime."""
        server = self.result["server"] | {"cpu_s": max(self.get(CPU.metric) - self.jit_s, 0)}
        # This script warms a JVM up by its own rules, so loadgen's test for a cold one does not apply.
        return replace(self, result=self.result | {"server": server, "void": None}, jit_s=0)

    def value(self, figure: Figure) -> float:
        """A failed run counts as the worst of all, so its value is infinite."""
        if self.verdict in ("saturated", "wrong-answers") or self.get(figure.metric) is None:
            return math.inf
        if figure is CPU:
            return float(self.without_jit().get(CPU.metric)) * CPU.factor / self.duration_s
        return float(self.get(figure.metric)) * figure.factor

    @property
    def is_stalled(self) -> bool:
        """Whether the stalls that loadgen has seen distort the latencies. They do not excuse a failed run."""
        return any(
            self.get(of.metric) > MAX_STALL_FACTOR * (self.get(of.metric.replace(".p", ".without_stalls.p")) or 0)
            for of in LATENCIES
            if self.value(of) < math.inf
        )

    @property
    def failed_share(self) -> float:
        failed: int = sum(self.get(f"faults.{fault}") or 0 for fault in ("overloaded", "late", "unanswered"))
        sent: int = sum(kind["sent"] for kind in self.result.get("requests", {}).values())
        return min(failed / max(sent, 1), 1)

    @property
    def is_hopeless(self) -> bool:
        return not self.result or self.failed_share >= HOPELESS_SHARE

    @property
    def verdict(self) -> str:
        # A server that is far behind also shows outdated routes, but saturation is the cause.
        return "no result" if not self.result else "saturated" if self.is_hopeless else str(self.result["verdict"])

    def __str__(self) -> str:
        figures = (f"{of.title} {number(self.value(of))} {of.unit}" for of in (CPU, P99) if self.value(of) < math.inf)
        failures = [f"{self.failed_share:.1%} of the requests failed"] if self.failed_share else []
        shares = f"JIT {self.jit_s / self.duration_s:.1%}, host {self.host_share:.1%}, others {self.others_share:.1%}"
        return ", ".join([self.verdict, *figures, *failures, shares])


class Results:
    """The runs of one load, by server and round. Runs of the same round form a pair."""

    def __init__(self, folder: Path, max_noise_percent: float) -> None:
        self.runs: dict[str, dict[int, Run]] = {OURS: {}}
        self.max_noise_percent = max_noise_percent
        for path in sorted(folder.glob("*.run")):
            server, _, round_number = path.stem.rpartition("-")
            self.runs.setdefault(server, {})[int(round_number)] = Run(**json.loads(path.read_text()))

    def is_quiet(self, run: Run, figure: Figure = CPU) -> bool:
        is_stalled = figure in LATENCIES and run.is_stalled
        return 100 * (run.host_share + run.others_share) <= self.max_noise_percent and not is_stalled

    def describe(self, run: Run) -> str:
        if not self.is_quiet(run):
            return f"NOISY, not counted: {run}"
        return f"STALLED, not counted for latency: {run}" if run.is_stalled else str(run)

    def quiet(self, server: str, figure: Figure = CPU) -> dict[int, Run]:
        return {at: run for at, run in self.runs.get(server, {}).items() if self.is_quiet(run, figure)}

    def pairs(self, server: str, figure: Figure = CPU) -> list[tuple[Run, Run]]:
        ours = self.quiet(OURS, figure)
        return [(ours[at], run) for at, run in self.quiet(server, figure).items() if at in ours]

    def is_hopeless(self, server: str) -> bool:
        runs = self.runs.get(server, {}).values()
        return all(run.is_hopeless for run in runs) and (len(runs) > 1 or bool(self.quiet(server)))

    def next_round(self, servers: list[str], pairs: int, figure: Figure = CPU) -> list[str]:
        """Returns the servers that still lack pairs, and ours. Each round reverses the order."""
        lacking = [of for of in servers if len(self.pairs(of, figure)) < pairs and not self.is_hopeless(of)]
        order = servers[::-1] if len(self.runs[OURS]) % 2 else servers
        return [of for of in order if of in (OURS, *lacking)] if lacking and not self.is_hopeless(OURS) else []

    def median(self, server: str, figure: Figure) -> float | str:
        """Returns the median of the quiet runs, or the reason why there is none."""
        runs = sorted(self.quiet(server, figure).values(), key=lambda run: run.value(figure))
        if not runs:
            return "no quiet run"
        if any(run.verdict == "wrong-answers" for run in runs):
            return "wrong responses"
        median = statistics.median(run.value(figure) for run in runs)
        return median if median < math.inf else "saturated" if runs[-1].verdict == "saturated" else "no result"

    def is_busy(self, server: str) -> bool:
        cpu = self.median(server, CPU)
        return not isinstance(cpu, str) and cpu > LATENCY_CPU_PERCENT


def number(value: float) -> str:
    """Rounds to two significant digits, and to three from 100 on."""
    if value in (0, math.inf):
        return "failed" if value else "0"
    value = float(f"{value:.{3 if value >= 100 else 2}g}")
    return f"{value:,.{max(1 - math.floor(math.log10(value)), 0)}f}"
