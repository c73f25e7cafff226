"""Writes the results as Markdown."""

from collections.abc import Iterable

from .cells import cell, explain, has_wrong_responses
from .plan import CASES, OURS, SECTIONS, SERVERS, Case, Figure
from .ratios import ratio
from .results import NO_RESULT, SATURATED, WRONG, Store

CHART_FILE = "figures.svg"
WRONG_MARK = "\\*"
VERDICTS = {"ok": "OK", "unclear": "none"}


def titles(store: Store) -> dict[str, str]:
    """The heading of each server's column."""
    known = store.setup()["servers"]
    return {server: known[server] for server in SERVERS if server in known}


def page(store: Store) -> str:
    setup = store.setup()
    parts = ["# Figures"]
    if setup["is_trial"]:
        parts.append("**This is a trial with a tiny cluster. Its figures mean nothing.**")
    parts += [
        f"![CPU time, latency and memory of the servers]({CHART_FILE})",
        f"A figure with {WRONG_MARK} is from runs in which that server gave wrong responses. "
        "A ratio divides a server's figure by namesrv's, and has a 95 % confidence interval.",
        f"Measured on {setup['machine']}, at commit {setup['commit']}. The server has one CPU and the load another, "
        "over loopback. A figure is the median of the quiet runs, in which the host and other programs took at most "
        f"{store.max_noise * 100:g} % of the CPU time. A figure with ≥ is a lower bound: loadgen was the limit, or the "
        "run ended first.",
    ]
    for section, title in SECTIONS.items():
        measured = (case for case in CASES if any(store.runs(case.name, server) for server in SERVERS))
        if cases := [case for case in measured if case.section == section]:
            parts += [f"## {title}", _details(store, cases), _ratios(store, cases), _notes(store, cases)]
            parts.append(_commands(store, cases))
    return "\n\n".join(part for part in parts if part) + "\n"


def _table(labels: list[str], columns: list[str], rows: Iterable[list[str]]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in [labels + columns, *rows]]
    lines.insert(1, "|" + "---|" * len(labels) + "--:|" * len(columns))
    return "\n".join(lines)


def _label(figure: Figure) -> str:
    return f"{figure.title}, {figure.unit}" if figure.unit else figure.title


def _mark(store: Store, case: Case, server: str) -> str:
    return f" {WRONG_MARK}" if has_wrong_responses(store, case, server) else ""


def _details(store: Store, cases: list[Case]) -> str:
    servers = {of: title for of, title in titles(store).items() if any(store.runs(case.name, of) for case in cases)}
    rows = []
    for case in cases:
        for figure in case.figures:
            row = [case.title if figure is case.figures[0] else "", _label(figure)]
            for server in servers:
                of = cell(store, case, server, figure)
                row += [of.text + _mark(store, case, server), of.range]
            rows.append(row)
        verdicts, counts = ["", "loadgen's worst verdict"], ["", "quiet runs"]
        for server in servers:
            verdicts += [_worst_verdict(store, case, server), ""]
            counts += [str(len(store.quiet_runs(case.name, server))), ""]
        rows += [verdicts, counts]
    return _table(["load", "figure"], [text for title in servers.values() for text in (title, "range")], rows)


def _ratios(store: Store, cases: list[Case]) -> str:
    rows = [
        [case.title, figure.title, title, str(of)]
        for case in cases
        for figure in case.figures
        for server, title in titles(store).items()
        if server != OURS and (of := ratio(store, case, server, figure))
    ]
    return _table(["load", "figure", "server"], ["ratio"], rows) if rows else ""


def _worst_verdict(store: Store, case: Case, server: str) -> str:
    runs = store.quiet_runs(case.name, server)
    verdicts = {run.failure or run.get("verdict") for run in runs}
    order = (WRONG, NO_RESULT, SATURATED, "slow", "unclear", "ok")
    return next((VERDICTS.get(verdict, verdict) for verdict in order if verdict in verdicts), "")


def _notes(store: Store, cases: list[Case]) -> str:
    notes = []
    for server, title in titles(store).items():
        loads: dict[str, list[str]] = {}
        for case in cases:
            if why := explain(store, case, server):
                loads.setdefault(why, []).append(case.title)
        notes += [f"- {title} ({'; '.join(names)}): {why}" for why, names in loads.items()]
    return "\n".join(notes)


def _commands(store: Store, cases: list[Case]) -> str:
    firsts = [run for case in cases for run in store.runs(case.name, OURS)[:1]]
    lines = dict.fromkeys(f"loadgen {run.inputs.partition(' ')[2]}" for run in firsts)
    return "\n".join(["```sh", *lines, "```"]) if lines else ""
