"""Adds the checks of this machine's installation to `holdfast check`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.cli.features.machines import public_api
from holdfast.cli.features.machines.repair import check

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry


def register(checks: CheckRegistry) -> None:
    """Add the checks."""
    checks.add(check.CHECK, check.collect, after="programs")
    checks.add(public_api.CHECK, public_api.collect, after="etcd")
