"""Format tables as kubectl does: left-aligned columns, three spaces apart, without borders.

Each column is as wide as its longest cell, and the last one is not padded.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from holdfast.api.kinds import Kind
from holdfast.system.text import escapes

GAP = "   "

Table = tuple[list[str], list[list[str]]]
"""A header and its rows."""


def format_table(
    header: Sequence[str], rows: Sequence[Sequence[str]], min_widths: Sequence[int] = ()
) -> list[str]:
    """Return the lines of a table. An empty `header` is omitted.

    `min_widths` gives minimum column widths, to align new rows with rows that were printed earlier.
    """
    cells = [list(map(escapes.escape, row)) for row in ([header, *rows] if header else rows)]
    widths = column_widths(cells)
    if min_widths:
        widths = [max(pair) for pair in zip(widths, min_widths, strict=True)]
    return [
        GAP.join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in cells
    ]


def column_widths(cells: Sequence[Sequence[str]]) -> list[int]:
    """Return the width of each column, or [] if there are no rows."""
    return [max(map(len, column)) for column in zip(*cells, strict=True)]


class KindTable:
    """Builds the header and rows for the objects of one kind.

    `wide` adds the columns of priority 1, and `namespaces` a first column with the namespace (-A).
    `label_columns` adds a column per label (-L), and `show_labels` a last column with all labels.
    With `prefix`, names include their type, as in "pod/web".
    """

    def __init__(
        self,
        kind: Kind,
        *,
        wide: bool = False,
        namespaces: bool = False,
        label_columns: Sequence[str] = (),
        show_labels: bool = False,
        prefix: bool = False,
    ) -> None:
        self._columns = [column for column in kind.columns if wide or column.priority == 0]
        self._namespaces = namespaces and kind.namespaced
        self._label_columns = list(label_columns)
        self._show_labels = show_labels
        group = f".{kind.group}" if kind.group else ""
        self._prefix = f"{kind.singular}{group}/" if prefix else ""

    def header(self) -> list[str]:
        """Return the column names in upper case."""
        names = ["NAMESPACE"] if self._namespaces else []
        names += [column.name.upper() for column in self._columns]
        names += [label.rpartition("/")[2].upper() for label in self._label_columns]
        return names + (["LABELS"] if self._show_labels else [])

    def row(self, message: Any, now: float) -> list[str]:
        """Return the cells for one object. `now` is in Unix seconds."""
        labels = dict(message.metadata.labels)
        cells = [message.metadata.namespace] if self._namespaces else []
        column_cells = [column.getter(message, now) for column in self._columns]
        column_cells[0] = self._prefix + column_cells[0]
        cells += column_cells
        cells += [labels.get(label, "") for label in self._label_columns]
        if self._show_labels:
            pairs = ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
            cells.append(pairs or "<none>")
        return cells
