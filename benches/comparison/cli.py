"""The command line of benches/figures."""

import argparse
import os
import platform
import re
import resource
import signal
import subprocess
import sys
import time
from contextlib import closing
from functools import partial
from pathlib import Path

from . import chart, plan, tables
from .load import REPOSITORY
from .noise import CPUS
from .plan import JAVA, OURS, RIVAL
from .results import Store
from .rounds import is_left_out, measure_rounds
from .servers import Servers, SetupError, namesrv_jar

# The largest cluster needs this many.
DESCRIPTORS = 20_000


def parse(words: list[str]) -> argparse.Namespace:
    optional = [name for name in plan.SECTIONS if name not in plan.PUBLISHED]
    parser = argparse.ArgumentParser(
        prog="benches/figures",
        description="Compares this server with other NameServers, and writes OUT/figures.md and a chart. "
        "Takes about 20 minutes on a quiet machine. The same command continues an interrupted run, and repeats "
        "the measurements that lack quiet runs.",
        epilog="Exit codes: 1 if the measurements could not go on, 2 for wrong options, 3 if a measurement has no "
        "quiet run.",
    )
    add = parser.add_argument
    add("out", metavar="OUT", type=Path, help="folder for the results")
    add("--render", action="store_true", help="measure nothing, and only write the page and the chart")
    add(
        "--only",
        metavar="LIST",
        default=",".join(plan.PUBLISHED),
        help=f"sections, or single loads such as steady-1000; default: {', '.join(plan.PUBLISHED)}; "
        f"further sections: {', '.join(optional)}",
    )
    add(
        "--programs",
        metavar="DIR",
        type=Path,
        default=REPOSITORY / "target/release",
        help="folder with namesrv and loadgen; default: target/release",
    )
    add(
        "--java",
        metavar="DIR",
        type=Path,
        default=REPOSITORY / "target/interop/5.3.3/lib",
        help="lib folder of RocketMQ; default: target/interop/5.3.3/lib",
    )
    add("--rocketmq-namesrv", metavar="PROGRAM", type=Path, help="without it, that server's column is left out")
    add("--rounds", metavar="N", type=int, help="quiet runs of each server; default: 1 to 5, depending on the load")
    add("--repeats", metavar="N", type=int, default=3, help="repeats of noisy runs, for a server and load; default: 3")
    add(
        "--max-noise",
        metavar="PERCENT",
        type=float,
        default=2,
        help="share of the CPU time that the host and other programs may take in a quiet run; default: 2",
    )
    add("--trial", action="store_true", help="use a tiny cluster and runs of seconds, to check the setup")
    options = parser.parse_args(words)
    options.only = [plan.ALIASES.get(name, name) for name in options.only.split(",")]
    known = {*plan.SECTIONS, *(case.name for case in plan.CASES)}
    for name in set(options.only) - known:
        parser.error(f"--only: {name!r} is not among {', '.join(sorted(known))}")
    if options.rounds is not None and options.rounds < 1 or options.repeats < 0 or not options.max_noise >= 0:
        parser.error("--rounds must be at least 1, and --repeats and --max-noise at least 0")
    return options


def main(words: list[str]) -> int:
    options = parse(words)
    store = Store(options.out.resolve(), options.max_noise / 100)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        if not options.render:
            _measure(options, store)
        elif not store.setup():
            raise SetupError(f"{options.out} has no results. Measure first, without --render")
    except (SetupError, subprocess.CalledProcessError) as error:
        print(f"benches/figures: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("benches/figures: interrupted. The same command continues the run", file=sys.stderr)
        return 1
    (store.folder / "figures.md").write_text(tables.page(store), encoding="utf-8")
    (store.folder / tables.CHART_FILE).write_text(chart.draw(store), encoding="utf-8")
    print(f"wrote figures.md and {tables.CHART_FILE} to {options.out}", file=sys.stderr)
    names = [case.name for case in plan.CASES]
    measured = [(name, server) for name in names for server in plan.SERVERS if store.runs(name, server)]
    noisy = [(name, server) for name, server in measured if not store.quiet_runs(name, server)]
    for name, server in noisy:
        print(f"{name}, {server}: no quiet run, so no figure. Measure again when the machine is idle", file=sys.stderr)
    return 3 if noisy else 0


def _measure(options: argparse.Namespace, store: Store) -> None:
    began = time.monotonic()
    cases = [case for case in plan.CASES if {case.section, case.name} & set(options.only)]
    warm_up = list(plan.JAVA_WARM_UP)
    if options.trial:
        cases, warm_up = list(map(plan.shrink, cases)), list(map(plan.shrink, warm_up))
    programs = _find_programs(options) if cases else {}
    _prepare_machine(needs_descriptors=bool(cases) and not options.trial)
    with closing(Servers(options.programs.resolve() / "loadgen", programs, warm_up, store.folder)) as servers:
        for case in cases:
            for server in programs:
                _refuse_other_inputs(store, case.name, server, servers.inputs(case, server))
        _save_setup(store, programs, options.trial)
        for case in cases:
            chosen = [server for server in case.servers if server in programs and not is_left_out(store, case, server)]
            rounds = options.rounds or case.rounds
            measure, prepare = partial(servers.measure, case), partial(servers.prepare, case)
            measure_rounds(store, case.name, chosen, rounds, options.repeats, measure, prepare)
    print(f"measured for {(time.monotonic() - began) / 60:.1f} minutes", file=sys.stderr)


def _find_programs(options: argparse.Namespace) -> dict[str, Path]:
    for name in ("namesrv", "loadgen"):
        if not os.access(options.programs / name, os.X_OK):
            raise SetupError(f"{options.programs / name} is missing. Run cargo build --release --workspace --bins")
    programs = {OURS: options.programs.resolve() / "namesrv", **dict.fromkeys(plan.JAVA_HEAPS, options.java.resolve())}
    if rival := options.rocketmq_namesrv:
        if not (rival.is_file() and os.access(rival, os.X_OK)):
            raise SetupError(f"{rival} is no program. Run cargo install rocketmq-namesrv@1.0.0, and name its binary")
        programs[RIVAL] = rival.resolve()
    return programs


def _prepare_machine(needs_descriptors: bool) -> None:
    if not set(CPUS) <= os.sched_getaffinity(0):
        raise SetupError("the server needs CPU 0 and the load CPU 1, but this process may not use both")
    allowed = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if needs_descriptors and allowed < DESCRIPTORS:
        raise SetupError(f"only {allowed} file descriptors are allowed. Raise `ulimit -Hn` to {DESCRIPTORS}")
    # Not every server raises its own limit.
    resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, allowed))


def _refuse_other_inputs(store: Store, name: str, server: str, inputs: str) -> None:
    if any(run.inputs != inputs for run in store.runs(name, server)):
        raise SetupError(
            f"the stored runs of {name} used another build of {server}, or another load. Name a new folder, or "
            f"delete {store.folder}/runs/*/{server}.* to measure only that server again"
        )


def _save_setup(store: Store, programs: dict[str, Path], is_trial: bool) -> None:
    earlier = store.setup()
    if earlier and earlier["is_trial"] != is_trial:
        raise SetupError("a trial and a real run cannot share a folder. Name a new one")
    titles = {OURS: "namesrv", **earlier.get("servers", {})}
    if JAVA in programs:
        version = namesrv_jar(programs[JAVA]).stem.removeprefix("rocketmq-namesrv-")
        titles |= {server: f"Java {version}, -Xmx{heap or '4g'}" for server, heap in plan.JAVA_HEAPS.items()}
    if RIVAL in programs:
        titles[RIVAL] = RIVAL
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    kernel = platform.release().partition("-")[0]
    machine = f"{os.cpu_count()} CPUs ({model[1] if model else platform.machine()}) with Linux {kernel}"
    # The commit is that of the first run of this build, so a resumed run does not rename its results.
    has_our_runs = any(store.runs(case.name, OURS) for case in plan.CASES)
    commit = earlier["commit"] if earlier and has_our_runs else _commit()
    store.save_setup({"machine": machine, "commit": commit, "is_trial": is_trial, "servers": titles})


def _commit() -> str:
    git = subprocess.run(["git", "describe", "--always", "--dirty"], cwd=REPOSITORY, capture_output=True, text=True)
    return git.stdout.strip() or "unknown"
