"""The loads of the published figures, and what is measured with each."""

from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Figure:
    title: str
    unit: str
    # The path in loadgen's result, and the factor that converts its value to the unit.
    metric: str
    factor: float


CPU = Figure("CPU", "%", "server.cpu_s", 100)
P50 = Figure("p50 of route reads", "ms", "requests.route.p50_us", 1e-3)
P99 = Figure("p99 of route reads", "ms", "requests.route.p99_us", 1e-3)
MEMORY = Figure("peak memory", "MiB", "server.peak_memory_bytes", 2**-20)
SENT = Figure("sent", "Mbit/s", "traffic.received_bytes_per_s", 8e-6)
ROUTE_WAIT = Figure("longest wait of a broker for its route", "s", "milestones.broker_visible.max_us", 1e-6)
LATENCIES = (P50, P99)


@dataclass(frozen=True)
class Load:
    name: str
    options: str
    # Clients reach their full rate after 3 s.
    warmup_s: int = 4
    duration_s: int = 10
    rounds: int = 4
    figures: tuple[Figure, ...] = (CPU, P50, P99, MEMORY, SENT)
    # Our `namesrv.brokerLists`. Other servers can only send full lists.
    lists: str = "full"

    @property
    def arguments(self) -> list[str]:
        return [*self.options.split(), f"--warmup={self.warmup_s}s", f"--duration={self.duration_s}s"]

    @property
    def strictest_figure(self) -> Figure:
        """A run that is quiet for this figure is quiet for all of them."""
        return P99 if P99 in self.figures else CPU

    def shrunk(self) -> Load:
        tiny = "--brokers=40 --topics=100 --clients=40 --poll=1s --register=2s"
        return replace(self, options=f"{self.options} {tiny}", warmup_s=0, duration_s=1)


def growth(lists: str, brokers: int, has_tls: bool = False) -> Load:
    name, options = f"growth-{lists}-{brokers}" + "-tls" * has_tls, f"--brokers={brokers}" + " --tls" * has_tls
    return Load(name, f"{options} --first-lists", warmup_s=3, rounds=1, figures=(CPU, MEMORY, SENT), lists=lists)


MANY_CLIENTS = Load("many-clients", "--scenario=many-clients")
# A quarter of that cluster.
LIGHT = Load("light", "--scenario=many-clients --brokers=50 --clients=3750")
# Java cannot keep up with the handshakes of 3,750 clients, so fewer send as many reads.
# The longer warm-up lets the JIT compile the code for TLS.
LIGHT_TLS = Load("tls-light", "--scenario=many-clients --brokers=50 --clients=400 --rate=1250 --tls", warmup_s=10)
# Each server has its defaults, so ours sends only the changes of the broker list. Java stops keeping up in this range.
# Every broker gets its first list during the warm-up.
DEFAULTS = tuple(
    Load(f"defaults-{size}", f"--brokers={size}", warmup_s=6, lists="auto") for size in range(1000, 3001, 500)
)
MANY_BROKERS = Load("steady-5000", "--brokers=5000")
# Other servers get only these loads.
COMPARED = (MANY_CLIENTS, LIGHT, LIGHT_TLS, *DEFAULTS, MANY_BROKERS)
# Java gets these loads with each heap size, and the others only with the last one.
WITH_EACH_HEAP = (MANY_CLIENTS, LIGHT)
CHART_HEADINGS = {
    LIGHT: "3,750 clients, 50 brokers with 10,000 topics",
    MANY_CLIENTS: "15,000 clients, 200 brokers with 10,000 topics",
}
LOADS = (
    *COMPARED,
    Load("cold-start-5000", "--scenario=cold-start --brokers=5000", 0, rounds=3, figures=(ROUTE_WAIT, P99, MEMORY)),
    # Full lists of 18,000 brokers need more than one CPU.
    *(growth("full", brokers) for brokers in (1800, 10_000)),
    *(growth("auto", brokers) for brokers in (1800, 5000, 10_000, 18_000)),
    *(growth(lists, 5000, has_tls=True) for lists in ("full", "auto")),
)
# Small requests at high rates make the JIT compile each path. The load leaves the compiler CPU time at first.
JAVA_WARM_UP = (
    Load("requests", "--brokers=100 --register=500ms --cluster-poll=100ms --rate=3000 --clients=400", 0, 30),
    Load("flapping", "--scenario=flapping --brokers=100 --lose=50% --lose-after=0 --rate=3000 --clients=400", 0, 5),
    Load("reads", "--scenario=reads", 0, 10),
    replace(MANY_CLIENTS, warmup_s=0, duration_s=15),
)
