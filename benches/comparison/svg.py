"""The frame and the style that all charts share."""

from html import escape

from .results import Store

MARGIN = 24
HEADER = 76

# The chart has a background of its own, because a page can be dark while the system's scheme is light.
STYLE = """
text { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 19px; font-weight: 600 } .heading { font-size: 14px; font-weight: 600 } .strong { font-weight: 600 }
.muted { fill: #59636e } .card { fill: #fff; stroke: #d1d9e0 }
.ours { fill: #0969da } .other { fill: #8c959f } .wrong { fill: none; stroke: #8c959f }
polyline { fill: none !important; stroke-width: 2 } polyline.ours { stroke: #0969da } polyline.other { stroke: #8c959f }
line { stroke: #8c959f } .middle { text-anchor: middle } .end { text-anchor: end }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc } .muted { fill: #9198a1 } .card { fill: #0d1117; stroke: #3d444d } .ours { fill: #4493f8 }
}
"""


def card(store: Store, title: str, subtitle: str, size: tuple[int, int], content: list[str]) -> str:
    width, height = size
    if store.setup()["is_trial"]:
        subtitle += " This is a trial with a tiny cluster, so the figures mean nothing."
    frame = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">',
        f"<title>{title}</title><style>{STYLE}</style>",
        f'<rect class="card" x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="8"/>',
        text(MARGIN, 36, title, "title"),
        text(MARGIN, 57, subtitle, "muted"),
    ]
    return "\n".join([*frame, *content, "</svg>\n"])


def text(x: float, y: float, words: str, style: str) -> str:
    return f'<text class="{style}" x="{x:.0f}" y="{y:.0f}">{escape(words)}</text>'
