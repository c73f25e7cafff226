"""Decides which server is measured next, and when a measurement is repeated."""

import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from .plan import CASES, Case
from .results import Run, Store

# Measures a server once. The path is for the log of that run.
Measure = Callable[[str, Path], Run]


def is_left_out(store: Store, case: Case, server: str) -> bool:
    """Whether the server has failed hopelessly under a lighter load than this one."""
    lighter = next((other for other in CASES if other.name == case.needs), None)
    if lighter is None:
        return False
    runs = store.quiet_runs(lighter.name, server) or store.runs(lighter.name, server)
    return all(run.is_hopeless for run in runs) if runs else is_left_out(store, lighter, server)


def measure_in_turns(store: Store, name: str, servers: Sequence[str], rounds: int, repeats: int, run: Measure) -> None:
    """Measures until each server has `rounds` quiet runs, or has had more than `repeats` noisy ones.

    Stored quiet runs count, so a second call continues the first. Each call has its own `repeats`.
    """
    noisy = dict.fromkeys(servers, 0)

    def needs_run(server: str) -> bool:
        quiet = store.quiet_runs(name, server)
        is_hopeless = bool(quiet) and all(run.is_hopeless for run in quiet)
        return len(quiet) < rounds and not is_hopeless and noisy[server] <= repeats

    order = list(servers)
    while waiting := [server for server in order if needs_run(server)]:
        for server in waiting:
            result = run(server, store.next_path(name, server).with_suffix(".txt"))
            store.add(name, server, result)
            noisy[server] += not store.is_quiet(result)
            print(f"{name}, {server}: {_describe(store, result)}", file=sys.stderr)
        # No server always runs first, or always after the same one.
        order.reverse()


def _describe(store: Store, run: Run) -> str:
    outcome = (run.failure or run.get("verdict") or "done") if store.is_quiet(run) else "NOISY, not counted"
    shares = f"host {run.host_share:.1%}, other programs {run.others_share:.1%}"
    return f"{outcome} ({run.took_s:.0f} s, {shares}) {run.problem}".rstrip()
