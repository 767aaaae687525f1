"""Compose's progress lines, such as `Container shop-web-1 Started`, on standard error."""

from __future__ import annotations

import json
import os

import click

from holdfast.cli.progress import StatusLine
from holdfast.system.text import escapes

_SILENCED = "holdfast.compose.silenced"


def silence() -> None:
    """Print no progress in this command, as its own --quiet asks."""
    click.get_current_context().meta[_SILENCED] = True


def mode() -> str:
    """Return the value of `compose --progress` or COMPOSE_PROGRESS, such as "quiet", or ""."""
    context = click.get_current_context(silent=True)
    if context and _SILENCED in context.meta:
        return "quiet"
    given = context.parent.params.get("progress") if context and context.parent else None
    return str(given or os.environ.get("COMPOSE_PROGRESS", ""))


def report(
    kind: str, name: str, event: str, details: str = "", *, above: StatusLine | None = None
) -> None:
    """Say what happens to a "Container", "Image", "Volume" or "Network", such as "Started".

    An event that ends in "ing" is still under way. Pass the status line that may be visible.
    """
    if (chosen := mode()) == "quiet":
        return
    if chosen == "json":
        is_working = event.endswith("ing") and event != "Running"
        status = "Working" if is_working else {"Error": "Error", "Skipped": "Warning"}.get(event)
        fields = {"id": f"{kind} {name}", "status": status or "Done", "text": event}
        line = json.dumps(fields | ({"details": details} if details else {}))
    else:
        line = escapes.printable(f" {kind} {name} {event} {details}".rstrip())
    if above is None:
        click.echo(line, err=True)
    else:
        above.note(line)
