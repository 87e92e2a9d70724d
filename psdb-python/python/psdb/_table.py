"""Shows results as an HTML table in a notebook. Their text stays text."""

import json
from html import escape
from typing import Any

# How many results, columns and characters of a cell are shown.
ROWS = 20
_COLUMNS = 30
_CHARACTERS = 120


def table(results: list[Any], has_more: bool) -> str:
    """The table of the first results."""
    rows = [row if isinstance(row, dict) else {"value": row} for row in results[:ROWS]]
    names = list(dict.fromkeys(name for row in rows for name in row))
    columns = names[:_COLUMNS]
    lines = ["".join(f"<th>{_cell(name)}</th>" for name in columns)]
    for row in rows:
        lines.append("".join(f"<td>{_cell(row.get(name, ''))}</td>" for name in columns))

    more = has_more or len(results) > ROWS
    note = (
        f"the first {len(rows)} results" if more else f"{len(rows)} result{'s'[: len(rows) != 1]}"
    )
    if len(names) > len(columns):
        note += f", {len(columns)} of {len(names)} columns"
    body = "".join(f"<tr>{line}</tr>" for line in lines)
    # The classes keep notebooks from reading dollar signs as formulas.
    return f'<table class="tex2jax_ignore mathjax_ignore">{body}</table><p>{note}</p>'


def _cell(value: object) -> str:
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return escape(text if len(text) <= _CHARACTERS else text[:_CHARACTERS] + "…")
