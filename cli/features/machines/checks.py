"""Keeps `holdfast check` from reporting twice what its own checks of the cluster find."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry


def register(checks: CheckRegistry) -> None:
    """Leave silent control nodes to the check of the members."""
    checks.covered.add("ControlNodeDown")
