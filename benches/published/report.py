"""Writes the tables and the chart from the stored runs."""

import argparse
import json
import math
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from html import escape
from pathlib import Path

from .loads import CHART_HEADINGS, CPU, LATENCIES, LOADS, MEMORY, P99, Figure, Load
from .runs import JAVA_PREFIX, OURS, Results, number
from .servers import REPOSITORY, say

MIN_PAIRS = 3


@dataclass(frozen=True)
class Ratio:
    mean: float
    low: float
    high: float
    pairs: int

    def __str__(self) -> str:
        return f"{number(self.mean)}× ({number(self.low)} to {number(self.high)}; {self.pairs} pairs)"


def compare(loadgen: str, results: Results, server: str) -> dict[Figure, Ratio]:
    # Memory gets no ratio: a JVM keeps its peak from run to run, so those samples are not independent.
    figures = (CPU,) if results.is_busy(server) else (CPU, *LATENCIES)
    return {figure: ratio for figure in figures if (ratio := divide(loadgen, results, server, figure))}


def divide(loadgen: str, results: Results, server: str, figure: Figure) -> Ratio | None:
    """Lets loadgen divide the server's figure by ours. Both servers must have kept up in most of their runs."""
    pairs = [pair for pair in results.pairs(server, figure) if all(run.verdict in ("ok", "slow") for run in pair)]
    has_medians = not any(isinstance(results.median(of, CPU), str) for of in (OURS, server))
    if server == OURS or len(pairs) < MIN_PAIRS or not has_medians:
        return None
    with tempfile.TemporaryDirectory() as folder:
        files = [[f"{side}{index}.json" for index in range(len(pairs))] for side in "ab"]
        for index, pair in enumerate(pairs):
            for side, run in enumerate(pair):
                Path(folder, files[side][index]).write_text(json.dumps(run.without_jit().result))
        # With a single deciding metric, its row comes first, and its interval has a level of 95 %.
        command = [loadgen, "compare", *map(",".join, files), f"--primary={figure.metric}", "--json=ratios.json"]
        subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, check=True)
        row = json.loads(Path(folder, "ratios.json").read_text())["rows"][0]
    return Ratio(row["ratio"], row["interval"][0], row["interval"][1], len(pairs)) if row["interval"] else None


@dataclass(frozen=True)
class Report:
    load: Load
    results: Results
    ratios: dict[str, dict[Figure, Ratio]]

    def cell(self, server: str, figure: Figure) -> str:
        median = self.results.median(server, figure)
        values = [run.value(figure) for run in self.results.quiet(server, figure).values()]
        spread = f" ({number(min(values))} to {number(max(values))})" if len(values) > 1 else ""
        return median if isinstance(median, str) else number(median) + spread

    def markdown(self) -> str:
        figures = self.load.figures
        rows = [["server", "quiet runs", *(f"{of.title}, {of.unit}" for of in figures)], ["---"] * (len(figures) + 2)]
        notes = []
        for server, runs in self.results.runs.items():
            rows.append([server, str(len(self.results.quiet(server))), *(self.cell(server, of) for of in figures)])
            if ratios := self.ratios[server]:
                rows.append([f"{server} / {OURS}", "", *(str(ratios.get(of, "")) for of in figures)])
            elif server != OURS:
                notes.append(f"- {server} has no ratio. That needs {MIN_PAIRS} quiet pairs whose runs are ok or slow.")
            notes += [f"- {server}, round {at}: {self.results.describe(run)}" for at, run in runs.items()]
        table = [f"| {' | '.join(row)} |" for row in rows]
        return "\n".join([f"## {self.load.name}\n\n`loadgen {' '.join(self.load.arguments)}`\n", *table, "", *notes])

    def bars(self, figure: Figure) -> dict[str, float | str]:
        """Returns our median and that of the best JVM: the one with the lowest ratio, or else the lowest median."""

        def bar(server: str) -> float | str:
            is_unfair = figure is P99 and self.results.is_busy(server)
            return "too busy to compare" if is_unfair else self.results.median(server, figure)

        def rank(server: str) -> tuple[float, float]:
            ratio, median = self.ratios[server].get(figure), bar(server)
            return ratio.mean if ratio else math.inf, math.inf if isinstance(median, str) else median

        jvms = sorted((server for server in self.results.runs if server.startswith(JAVA_PREFIX)), key=rank)
        return {server: bar(server) for server in (OURS, *jvms[:1])}


def draw_chart(reports: list[Report], is_trial: bool) -> str:
    """Draws bars on linear scales that start at zero. Each load has a column, and a row shares its scale."""

    def text(x: float, y: float, words: str, style: str = "") -> str:
        return f'<text class="{style}" x="{x:.0f}" y="{y:.0f}">{escape(words)}</text>'

    margin, header, panel_width, panel_height, name_width, bar_width = 24, 104, 440, 90, 146, 190
    parts = []
    for column, report in enumerate(reports):
        left = margin + column * panel_width
        parts.append(text(left, header - 10, CHART_HEADINGS[report.load], "heading"))
        for row, figure in enumerate((CPU, P99, MEMORY)):
            top = header + row * panel_height
            values = [value for of in reports for value in of.bars(figure).values() if not isinstance(value, str)]
            parts.append(text(left, top + 20, figure.title, "strong"))
            for index, (server, value) in enumerate(report.bars(figure).items()):
                x, y = left + name_width, top + 30 + index * 24
                parts.append(text(left, y + 14, server.replace(JAVA_PREFIX, "Java, -Xmx")))
                # Java's tail differs too much between runs and machines for a ratio that a reader could repeat.
                if figure is CPU and (ratio := report.ratios[server].get(figure)):
                    parts.append(text(x, top + 20, f"Java: {ratio}", "muted"))
                if isinstance(value, str):
                    parts.append(text(x, y + 14, value, "muted"))
                    continue
                length = max(bar_width * value / (100 if figure is CPU else max(values)), 1)
                kind = "ours" if server == OURS else "other"
                parts.append(f'<rect class="{kind}" x="{x}" y="{y}" width="{length:.1f}" height="18"/>')
                parts.append(text(x + length + 6, y + 14, f"{number(value)} {figure.unit}"))
    subtitle = "This is a trial, so the figures mean nothing." if is_trial else "Shorter is better."
    frame = (REPOSITORY / "benches/figures.svg.in").read_text()
    return frame.replace("$subtitle", subtitle).replace("$panels", "\n".join(parts))


def render(options: argparse.Namespace) -> int:
    """Writes the tables and the chart from the stored runs, and returns the exit code."""
    reports = []
    for load in LOADS:
        results = Results(options.out / load.name, options.max_noise)
        if any(results.runs.values()):
            reports.append(Report(load, results, {of: compare(options.loadgen, results, of) for of in results.runs}))
    if not reports:
        sys.exit(f"{options.out} has no runs")
    is_trial = any(run.duration_s != of.load.duration_s for of in reports for run in of.results.runs[OURS].values())
    title = "# A trial, whose figures mean nothing" if is_trial else "# Figures"
    legend = f"Medians and ranges of runs with at most {options.max_noise:g} % noise. Ratios have 95 % intervals."
    page = "\n\n".join([title, legend, *(report.markdown() for report in reports)])
    (options.out / "figures.md").write_text(page + "\n", "utf-8")
    charted = [report for load in CHART_HEADINGS for report in reports if report.load == load]
    (options.out / "figures.svg").write_text(draw_chart(charted, is_trial), "utf-8")
    say(f"wrote figures.md and figures.svg to {options.out}")
    noisy = [
        f"{name} in {of.load.name}"
        for of in reports
        for name in of.results.runs
        if not of.results.quiet(name, of.load.strictest_figure)
    ]
    if noisy:
        say(f"no quiet run, so no figure: {', '.join(noisy)}. Measure again when the machine is idle")
    return 3 if noisy else 0
