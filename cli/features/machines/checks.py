"""Adds the check of this machine's installation to `holdfast check`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.cli.features.machines.repair import check

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry


def register(checks: CheckRegistry) -> None:
    """Add the check."""
    checks.add(check.CHECK, check.collect, after="programs")
