"""Draws the headline figures as bars, on linear scales that start at zero."""

from .cells import cell, has_wrong_responses
from .plan import HEADLINES, OURS, Headline
from .results import WRONG, Store
from .svg import HEADER, MARGIN, card, text
from .tables import case_of, remarks, titles

FOOTER = 26
COLUMNS = 2
PANEL_WIDTH = 420
PANEL_PADDING = 50
ROW = 26
NAME_WIDTH = 156
BAR_WIDTH = 170
# An estimate of the widest character, to keep each label inside its panel.
CHARACTER_WIDTH = 7.5


def draw(store: Store) -> str:
    panels = [line for line in HEADLINES if line.is_in_chart]
    panel_height = PANEL_PADDING + ROW * len(titles(store))
    width = 2 * MARGIN + COLUMNS * PANEL_WIDTH
    height = HEADER + -(-len(panels) // COLUMNS) * panel_height + FOOTER
    parts = [text(MARGIN, height - 18, remarks(store), "muted")]
    for index, line in enumerate(panels):
        row, column = divmod(index, COLUMNS)
        parts += _panel(store, line, MARGIN + column * PANEL_WIDTH, HEADER + row * panel_height)
    return card(store, "RocketMQ NameServers on one CPU", "Shorter bars are better.", (width, height), parts)


def _panel(store: Store, line: Headline, left: int, top: int) -> list[str]:
    servers = titles(store)
    cases = {server: case_of(store, line, server) for server in servers}
    cells = {server: cell(store, cases[server], server, line.figure) for server in servers}
    labels = {server: of.with_unit(line.figure) for server, of in cells.items()}
    wrong = [server for server in servers if has_wrong_responses(store, cases[server], server)]
    labels |= {server: f"{labels[server]}, {WRONG}" for server in wrong}
    values = {server: of.value for server, of in cells.items() if of.value}
    room = {server: PANEL_WIDTH - NAME_WIDTH - 20 - CHARACTER_WIDTH * len(labels[server]) for server in values}
    scale = min((min(BAR_WIDTH, room[server]) / value for server, value in values.items()), default=0)
    if line.figure.unit == "%":
        # The full length stands for the whole CPU.
        scale = min(scale, BAR_WIDTH / 100)

    parts = [text(left, top + 20, line.title, "heading")]
    for index, (server, title) in enumerate(servers.items()):
        x, y = float(left + NAME_WIDTH), top + 32 + index * ROW
        weight = "strong" if server == OURS else ""
        parts.append(text(left, y + 14, title, weight))
        if server in values:
            length = max(values[server] * scale, 1)
            kind = "wrong" if server in wrong else "ours" if server == OURS else "other"
            parts.append(f'<rect class="{kind}" x="{x:g}" y="{y}" width="{length:.1f}" height="18"/>')
            x += length + 6
        parts.append(text(x, y + 14, labels[server], weight if server in values else "muted"))
    return parts
