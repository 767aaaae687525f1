"""Render the metrics of the objects in an in-memory cluster."""

from __future__ import annotations

from typing import Any

from holdfast.control.monitoring.state import samples
from holdfast.control.monitoring.state.samples import StateKind


def render(kind: StateKind, message: Any) -> str:
    objects = [(kind.identity(message), message)]
    return "".join(samples.header(kind, f) + samples.lines(kind, f, objects) for f in kind.families)
