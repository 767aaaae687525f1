"""The words SERVICE=NUMBER of `app scale`, `compose scale` and `--scale`."""

from __future__ import annotations

import re
from collections.abc import Sequence

import click


def parse_counts(
    _context: click.Context, _parameter: click.Parameter, words: Sequence[str]
) -> dict[str, int]:
    """Parse words of the form SERVICE=NUMBER."""
    counts: dict[str, int] = {}
    for word in words:
        if not (match := re.fullmatch("([^=]+)=([0-9]{1,9})", word)):
            raise click.UsageError(f'"{word}" is not SERVICE=NUMBER, such as web=3')
        if counts.setdefault(match[1], int(match[2])) != int(match[2]):
            raise click.UsageError(f"{match[1]} is given two numbers")
    return counts
