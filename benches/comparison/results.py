"""The stored result of each run, and what it says about the server."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

SATURATED = "saturated"
WRONG = "wrong responses"
NO_RESULT = "no result"

# A server that fails this share of the requests is not measured again.
HOPELESS_SHARE = 0.1


@dataclass(frozen=True)
class Run:
    # Identifies the program and the load, so that runs of different builds are never mixed.
    inputs: str
    # Shares of the CPU time that went to the host of the virtual machine, and to other programs.
    host_share: float
    others_share: float
    took_s: float
    # loadgen's JSON. Without one, `problem` says why.
    result: dict[str, Any] | None
    problem: str = ""
    # CPU time of a JVM's compiler threads during the measured time.
    jit_s: float = 0
    # Runs with the same number form pairs. Runs that earlier releases stored have 0, and form none.
    round: int = 0

    @property
    def noise(self) -> float:
        return self.host_share + self.others_share

    def get(self, path: str) -> Any:
        """Returns the value at a dotted path of the result, or None."""
        value: Any = self.result
        for key in path.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        return value

    @property
    def failed_requests(self) -> int:
        return sum(self.get(f"faults.{fault}") or 0 for fault in ("overloaded", "late", "unanswered"))

    @property
    def failed_share(self) -> float:
        sent: int = sum(kind["sent"] for kind in (self.get("requests") or {}).values())
        return min(self.failed_requests / max(sent, 1), 1)

    @property
    def is_hopeless(self) -> bool:
        # In the scenario `overload`, a server is meant to refuse lists. There loadgen's verdict decides.
        return self.result is None or self.failed_share >= HOPELESS_SHARE and not self.get("overload")

    @property
    def failure(self) -> str | None:
        """The word that replaces the figures of this run, if any."""
        # `away`: the server was not back from its restart when the run ended.
        if self.result is None or self.get("faults.away"):
            return NO_RESULT
        # A server that is far behind also shows outdated routes, but saturation is the cause.
        if self.is_hopeless or self.get("verdict") == "saturated":
            return SATURATED
        return WRONG if self.get("verdict") == "wrong-answers" else None


class Store:
    """A folder with runs/CASE/SERVER.NUMBER.json, and the output of each run beside it."""

    def __init__(self, folder: Path, max_noise: float) -> None:
        self.folder = folder
        self.max_noise = max_noise

    def runs(self, case: str, server: str) -> list[Run]:
        return [Run(**json.loads(path.read_text())) for path in self._paths(case, server)]

    def is_quiet(self, run: Run) -> bool:
        return round(run.noise, 6) <= self.max_noise

    def quiet_runs(self, case: str, server: str) -> list[Run]:
        return [run for run in self.runs(case, server) if self.is_quiet(run)]

    def quiet_pairs(self, case: str, server: str, other: str) -> list[tuple[Run, Run]]:
        others = {run.round: run for run in self.quiet_runs(case, other) if run.round}
        return [(run, others[run.round]) for run in self.quiet_runs(case, server) if run.round in others]

    def next_path(self, case: str, server: str) -> Path:
        last = max((int(path.suffixes[-2][1:]) for path in self._paths(case, server)), default=0)
        folder = self.folder / "runs" / case
        folder.mkdir(parents=True, exist_ok=True)
        return folder / f"{server}.{last + 1:02}.json"

    def add(self, case: str, server: str, run: Run) -> None:
        _write_whole(self.next_path(case, server), asdict(run))

    def setup(self) -> dict[str, Any]:
        """Describes the machine and the servers. It is empty before the first measurement."""
        path = self.folder / "setup.json"
        setup: dict[str, Any] = json.loads(path.read_text()) if path.exists() else {}
        return setup

    def save_setup(self, setup: dict[str, Any]) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        _write_whole(self.folder / "setup.json", setup)

    def _paths(self, case: str, server: str) -> list[Path]:
        return sorted((self.folder / "runs" / case).glob(f"{server}.[0-9]*.json"))


def _write_whole(path: Path, value: dict[str, Any]) -> None:
    """An interruption leaves no partial file at `path`."""
    partial = path.with_suffix(".partial")
    partial.write_text(json.dumps(value))
    partial.replace(path)
