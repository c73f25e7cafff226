"""Draws the server's cost against the number of brokers, on linear scales that start at zero."""

from .cells import cell, has_wrong_responses, number
from .plan import CPU, GROWTH, OURS, SENT, Figure
from .results import Store
from .svg import HEADER, MARGIN, card, text

FILE = "growth.svg"
PANELS = {"Share of one CPU, %": CPU, "Sent, Mbit/s": SENT}
STYLES = {"full": "other", "changes": "ours"}
PANEL_WIDTH = 420
PLOT_WIDTH = 370
PLOT_HEIGHT = 170
BASELINE = HEADER + 56 + PLOT_HEIGHT


def draw(store: Store) -> str:
    parts = []
    for index, (title, figure) in enumerate(PANELS.items()):
        left = MARGIN + index * PANEL_WIDTH
        parts += [text(left, HEADER + 20, title, "heading"), *_panel(store, figure, left)]
    size = 2 * MARGIN + len(PANELS) * PANEL_WIDTH, BASELINE + 40
    return card(
        store, "Cost against the number of brokers", "Each line is a value of namesrv.brokerLists.", size, parts
    )


def _values(store: Store, lists: str, figure: Figure) -> dict[int, float]:
    """A size at which the server was saturated or wrong has no point."""
    cases = {brokers: case for brokers, case in GROWTH[lists].items() if not has_wrong_responses(store, case, OURS)}
    return {brokers: value for brokers, case in cases.items() if (value := cell(store, case, OURS, figure).value)}


def _panel(store: Store, figure: Figure, left: int) -> list[str]:
    lines = {lists: values for lists in GROWTH if (values := _values(store, lists, figure))}
    sizes = sorted({brokers for line in GROWTH.values() for brokers in line})
    xs = {brokers: left + PLOT_WIDTH * brokers / sizes[-1] for brokers in sizes}
    highest = max((max(values.values()) for values in lines.values()), default=1)
    parts = [f'<line x1="{left}" x2="{left + PLOT_WIDTH}" y1="{BASELINE}" y2="{BASELINE}"/>']
    parts += [text(x, BASELINE + 20, f"{brokers:,}", "muted middle") for brokers, x in xs.items()]
    for lists, values in lines.items():
        points = [(xs[brokers], BASELINE - PLOT_HEIGHT * value / highest) for brokers, value in values.items()]
        path = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        parts.append(f'<polyline class="{STYLES[lists]}" points="{path}"/>')
        parts += [f'<circle class="{STYLES[lists]}" cx="{x:.1f}" cy="{y:.1f}" r="3.5"/>' for x, y in points]
        x, y = points[-1]
        parts.append(text(x + 4, y - 10, f"{lists}: {number(values[max(values)])}", "strong end"))
    return parts
