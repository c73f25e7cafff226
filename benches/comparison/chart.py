"""Draws the headline figures as bars, on linear scales that start at zero."""

from html import escape

from .cells import cell, has_wrong_responses
from .plan import HEADLINES, OURS, Headline
from .results import WRONG, Store
from .tables import case_named, remarks, titles

MARGIN = 24
HEADER = 76
FOOTER = 26
COLUMNS = 2
PANEL_WIDTH = 420
PANEL_PADDING = 50
ROW = 26
NAME_WIDTH = 156
BAR_WIDTH = 170
# An estimate of the widest character, to keep each label inside its panel.
CHARACTER_WIDTH = 7.5

# The chart has a background of its own, because a page can be dark while the system's scheme is light.
STYLE = """
text { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 19px; font-weight: 600 } .heading { font-size: 14px; font-weight: 600 } .strong { font-weight: 600 }
.muted { fill: #59636e } .card { fill: #fff; stroke: #d1d9e0 }
.ours { fill: #0969da } .other { fill: #8c959f } .wrong { fill: none; stroke: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc } .muted { fill: #9198a1 } .card { fill: #0d1117; stroke: #3d444d } .ours { fill: #4493f8 }
}
"""


def draw(store: Store) -> str:
    panels = [line for line in HEADLINES if line.is_in_chart]
    panel_height = PANEL_PADDING + ROW * len(titles(store))
    width = 2 * MARGIN + COLUMNS * PANEL_WIDTH
    height = HEADER + -(-len(panels) // COLUMNS) * panel_height + FOOTER
    title = "RocketMQ NameServers on one CPU"
    subtitle = "Shorter bars are better."
    if store.setup()["is_trial"]:
        subtitle += " This is a trial with a tiny cluster, so the figures mean nothing."
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">',
        f"<title>{title}</title><style>{STYLE}</style>",
        f'<rect class="card" x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="8"/>',
        _text(MARGIN, 36, title, "title"),
        _text(MARGIN, 57, subtitle, "muted"),
        _text(MARGIN, height - 18, remarks(store), "muted"),
    ]
    for index, line in enumerate(panels):
        row, column = divmod(index, COLUMNS)
        parts += _panel(store, line, MARGIN + column * PANEL_WIDTH, HEADER + row * panel_height)
    return "\n".join([*parts, "</svg>\n"])


def _panel(store: Store, line: Headline, left: int, top: int) -> list[str]:
    case, servers = case_named(line.case), titles(store)
    cells = {server: cell(store, case, server, line.figure) for server in servers}
    labels = {server: of.with_unit(line.figure) for server, of in cells.items()}
    wrong = [server for server in servers if has_wrong_responses(store, case, server)]
    labels |= {server: f"{labels[server]}, {WRONG}" for server in wrong}
    values = {server: of.value for server, of in cells.items() if of.value}
    room = {server: PANEL_WIDTH - NAME_WIDTH - 20 - CHARACTER_WIDTH * len(labels[server]) for server in values}
    scale = min((min(BAR_WIDTH, room[server]) / value for server, value in values.items()), default=0)
    if line.figure.unit == "%":
        # The full length stands for the whole CPU.
        scale = min(scale, BAR_WIDTH / 100)

    parts = [_text(left, top + 20, line.title, "heading")]
    for index, (server, title) in enumerate(servers.items()):
        x, y = float(left + NAME_WIDTH), top + 32 + index * ROW
        weight = "strong" if server == OURS else ""
        parts.append(_text(left, y + 14, title, weight))
        if server in values:
            length = max(values[server] * scale, 1)
            kind = "wrong" if server in wrong else "ours" if server == OURS else "other"
            parts.append(f'<rect class="{kind}" x="{x:g}" y="{y}" width="{length:.1f}" height="18"/>')
            x += length + 6
        parts.append(_text(x, y + 14, labels[server], weight if server in values else "muted"))
    return parts


def _text(x: float, y: float, text: str, style: str) -> str:
    return f'<text class="{style}" x="{x:.0f}" y="{y:.0f}">{escape(text)}</text>'
