"""The loads that are measured, and the figures that are taken from each."""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace

from .results import Run

OURS = "namesrv"
JAVA = "java"
RIVAL = "rocketmq-namesrv"
# Each heap size has its own JVM, and counts as a server. The values are for `HEAP` of benches/java-server.
JAVA_HEAPS = {"java-512m": "512m", "java-1g": "1g", JAVA: ""}
SERVERS = (OURS, *JAVA_HEAPS, RIVAL)

# Above this share of its time, loadgen is the limit of a closed loop (its `BUSY_LIMIT`).
TOOL_BUSY_LIMIT = 0.97


@dataclass(frozen=True)
class Figure:
    title: str
    unit: str
    read: Callable[[Run], float | None]
    is_more_better: bool = False
    # Whether the true value of a run may be higher than the measured one.
    is_lower_bound: Callable[[Run], bool] = lambda _: False


@dataclass(frozen=True)
class Case:
    name: str
    section: str
    title: str
    options: str
    warmup_s: int
    duration_s: int
    rounds: int
    figures: tuple[Figure, ...]
    # A lighter case. A server that is hopeless in that one is left out of this one.
    needs: str | None = None
    # In the order of the first round.
    servers: tuple[str, ...] = (OURS, JAVA, RIVAL)
    # loadgen must start the server itself, so the warm JVM cannot be used.
    needs_new_process: bool = False
    # Our `namesrv.brokerLists`. The other servers can only send full lists.
    lists: str = "full"

    @property
    def arguments(self) -> list[str]:
        return [*self.options.split(), f"--warmup={self.warmup_s}s", f"--duration={self.duration_s}s"]


def _scaled(path: str, factor: float = 1) -> Callable[[Run], float | None]:
    return lambda run: None if run.get(path) is None else run.get(path) * factor


def _percent_of_run(run: Run, cpu_s: float) -> float:
    return 100 * cpu_s / float(run.get("options.duration").removesuffix("s"))


def _cpu_percent(run: Run) -> float | None:
    """Leaves out the JIT compiler, which a JVM hardly needs after hours of uptime."""
    cpu_s = run.get("server.cpu_s")
    return None if cpu_s is None else _percent_of_run(run, max(cpu_s - run.jit_s, 0))


def _reaches_end(path: str) -> Callable[[Run], bool]:
    """loadgen stops waiting at the end of a run, so a time that lasts until then is only a lower bound."""

    def check(run: Run) -> bool:
        at_s: float = (run.get("disturbance.from_s") or 0) + (run.get(path) or 0) / 1e6
        return at_s > float(run.get("options.duration").removesuffix("s")) - 0.1

    return check


READ_CPU = Figure("CPU time for a route read", "µs", _scaled("server.cpu_per_request_us"))
READ_RATE = Figure(
    "throughput",
    "reads/s",
    _scaled("requests.route.answered_per_s"),
    is_more_better=True,
    is_lower_bound=lambda run: bool(run.get("machine.tool_busy_share") > TOOL_BUSY_LIMIT),
)
CPU = Figure("CPU", "%", _cpu_percent)
JIT = Figure("further CPU for the JIT compiler", "%", lambda run: _percent_of_run(run, run.jit_s))
P50 = Figure("p50 of route reads", "ms", _scaled("requests.route.p50_us", 1e-3))
P99 = Figure("p99 of route reads", "ms", _scaled("requests.route.p99_us", 1e-3))
LIST_P99 = Figure("p99 of broker lists", "ms", _scaled("requests.broker_list.p99_us", 1e-3))
REGISTER_P99 = Figure("p99 of registrations", "ms", _scaled("requests.register.p99_us", 1e-3))
MEMORY = Figure("peak memory", "MiB", _scaled("server.peak_memory_bytes", 2**-20))
ROUTE_WAIT = Figure(
    "longest wait of a broker for its route",
    "s",
    _scaled("milestones.broker_visible.max_us", 1e-6),
    is_lower_bound=_reaches_end("disturbance.recovery_us"),
)
FIRST_RESPONSE = Figure("until the first response", "s", _scaled("milestones.server_back.max_us", 1e-6))
ROUTES_COMPLETE = Figure(
    "until all routes are complete",
    "s",
    _scaled("milestones.topic_complete.max_us", 1e-6),
    is_lower_bound=_reaches_end("milestones.topic_complete.max_us"),
)
FAILOVER = Figure("until the last new master knows its role", "s", _scaled("disturbance.recovery_us", 1e-6))
SENT = Figure("sent", "Mbit/s", _scaled("traffic.received_bytes_per_s", 8e-6))
OVERLOAD_FIGURES = (
    Figure("CPU that the server gets", "%", _scaled("overload.cpu.granted_share", 100)),
    Figure("CPU that full lists would need", "%", _scaled("overload.cpu.lists_share", 100)),
    Figure("p99 of route reads meanwhile", "ms", _scaled("disturbance.during.p99_us", 1e-3)),
)


def _size(brokers: int) -> str:
    # The smallest cluster stays below the 1,000 connections that rocketmq-namesrv accepts.
    return f"--brokers={brokers} --clients={400 if brokers < 1000 else 1000}"


def _reads(name: str, title: str, pipeline: int) -> Case:
    return Case(name, "reads", title, f"--scenario=reads --pipeline={pipeline}", 2, 4, 3, (READ_CPU, READ_RATE))


def _steady(brokers: int, needs: str | None = None) -> Case:
    # Clients reach their full rate after 3 s.
    figures = (CPU, P50, P99, LIST_P99, REGISTER_P99, MEMORY, SENT)
    title = f"{brokers:,} brokers"
    return Case(f"steady-{brokers}", "steady", title, _size(brokers), 4, 10, 5, figures, needs)


def _disturbances(brokers: int, rounds: int, three_rounds_of: str) -> list[Case]:
    def case(scenario: str, title: str, options: str, warmup_s: int, duration_s: int) -> Case:
        # A server that removes brokers a few seconds late is slow, but its responses are not wrong.
        options = f"--scenario={scenario} {_size(brokers)} --lose-after=1s --removal-window=10s {options}"
        name, section, figures = f"{scenario}-{brokers}", f"disturbances-{brokers}", (ROUTE_WAIT, P99, CPU, MEMORY)
        runs = 3 if scenario == three_rounds_of else rounds
        return Case(name, section, title, options, warmup_s, duration_s, runs, figures, f"steady-{brokers}")

    # At every size, brokers restart at the rate of loadgen's default: 5,000 in 30 s.
    rolling_s = brokers * 30 // 5000
    return [
        case("cold-start", "cold start", "", 0, 10),
        case("restart-storm", "restart storm", "", 3, 12),
        case("rolling-restart", "rolling restart", f"--lose-spread={rolling_s}s", 3, rolling_s + 8),
        case("zone-loss", "zone loss", "--return-after=5s", 3, 10),
        # A server that starts empty is complete when it is up and every broker has had its period of 30 s.
        replace(
            case("nameserver-restart", "NameServer restart", "", 3, 42),
            figures=(FIRST_RESPONSE, ROUTES_COMPLETE),
            needs_new_process=True,
        ),
    ]


def _growth(lists: str, brokers: int, has_tls: bool = False) -> Case:
    name = f"{lists}-{brokers}" + "-tls" * has_tls
    title = f"{brokers:,} brokers{' with TLS' * has_tls}, `{lists}`"
    options = f"{_size(brokers)} --first-lists" + " --tls" * has_tls
    return Case(name, "growth", title, options, 3, 10, 1, (CPU, MEMORY, SENT), servers=(OURS,), lists=lists)


def _overload(name: str, title: str, options: str) -> Case:
    options = f"--scenario=overload {options}"
    return Case(name, "overload", title, options, 10, 70, 1, OVERLOAD_FIGURES, servers=(OURS,), lists="auto")


# Our server runs between the JVMs, so that the runs of a pair are close in time.
MANY_CLIENTS = Case(
    "many-clients",
    "many-clients",
    "15,000 clients, 200 brokers with 10,000 topics",
    "--scenario=many-clients",
    warmup_s=4,
    duration_s=10,
    rounds=5,
    figures=(CPU, JIT, P50, P99, MEMORY),
    servers=("java-512m", "java-1g", OURS, JAVA),
)
MANY_BROKERS = _steady(5000, needs="steady-1000")

# The figures of the chart. Less is better in each.
HEADLINES = {case: (CPU, P99, MEMORY) for case in (MANY_CLIENTS, MANY_BROKERS)}

# In the order of a run. Loads that may saturate the warm JVM come last, because it must then be replaced.
CASES = (
    MANY_CLIENTS,
    _reads("reads", "one read at a time", 1),
    _reads("reads-pipelined", "pipelined by 16", 16),
    _steady(500),
    _steady(1000),
    *_disturbances(500, 2, three_rounds_of="restart-storm"),
    *_disturbances(1000, 2, three_rounds_of="nameserver-restart"),
    MANY_BROKERS,
    *_disturbances(5000, 1, three_rounds_of="cold-start"),
    # With broker lists and 200 topics, Java gives no result.
    Case(
        "controller-failover",
        "controller",
        "500 masters of 5,000 brokers die",
        "--scenario=controller-failover --cluster-poll=0 --watch=0 --topics=20 --lose-after=1s",
        warmup_s=10,
        duration_s=15,
        rounds=3,
        figures=(FAILOVER, CPU, MEMORY),
        servers=(OURS, JAVA),
        needs_new_process=True,
    ),
    # Full lists of 18,000 brokers need more than one CPU.
    *(_growth("full", brokers) for brokers in (1800, 10_000)),
    *(_growth("changes", brokers) for brokers in (1800, 5000, 10_000, 18_000)),
    *(_growth(lists, 5000, has_tls=True) for lists in ("full", "changes")),
    _overload("overload-plain", "10,000 brokers", "--brokers=10000"),
    _overload("overload-tls", "5,000 brokers with TLS", "--tls --brokers=5000"),
)

# Small requests at high rates make the JIT compile each path. The load leaves the compiler CPU time at first.
JAVA_WARM_UP = tuple(
    Case("warm-up", "", "", options, 0, duration_s, 1, ())
    for options, duration_s in (
        ("--brokers=100 --register=500ms --cluster-poll=100ms --rate=3000 --clients=400", 30),
        ("--scenario=flapping --brokers=100 --lose=50% --lose-after=0 --rate=3000 --clients=400", 5),
        ("--scenario=reads", 10),
        (MANY_CLIENTS.options, 15),
    )
)

SECTIONS = {
    "many-clients": "Many clients and topics",
    "reads": "Route reads",
    "steady": "A steady cluster",
    "disturbances-500": "Disturbances with 500 brokers",
    "disturbances-1000": "Disturbances with 1,000 brokers",
    "disturbances-5000": "Disturbances with 5,000 brokers",
    "controller": "The controller",
    "growth": "Cost against cluster size",
    "overload": "Overload",
}
PUBLISHED = ("many-clients", "steady-5000", "cold-start-5000", "growth")
# Names that `--only` had in earlier releases, and the loads that replace them.
ALIASES = {"full-5000": "steady-5000"} | dict.fromkeys(("heaps", "heap-256", "heap-512", "heap-1024"), "many-clients")


def shrink(case: Case) -> Case:
    """Returns a case that takes the same path within seconds. Its figures mean nothing."""
    options = re.sub(r"(--lose-spread|--return-after)=\w+", r"\1=1s", case.options)
    options += " --brokers=40 --clients=40 --poll=1s --register=2s"
    if "rolling-restart" in options:
        options += " --return-after=1s"
    if "many-clients" in options:
        options += " --topics=100"
    duration_s = 12 if "nameserver-restart" in options else 4 if "--lose-after=1s" in options else 1
    if case.section == "overload":
        options, duration_s = f"{options} --overload=0 --lose-after=1s --lose-spread=1s", 13
    return replace(case, options=options, warmup_s=min(case.warmup_s, 1), duration_s=duration_s, rounds=1)
