"""Tell whether a control node with a private address also serves its API on its public one.

`init` says how to open it, and `holdfast check` reports an API that nobody chose to open. Behind
1:1 NAT the machine has no public address of its own, so only the provider's firewall decides.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from holdfast.api.features.enrollment.cluster_settings import CONTROL_DIR
from holdfast.cli.checks.collectors.runner import in_daemon_thread
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.results import CheckResult, HealthCheck, ok, warning
from holdfast.cli.features.machines import host, layout
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.network import host_addresses, ip_families

OPEN, CLOSE = (f"holdfast init --set public_api={value}" for value in ("true", "false"))


class PublicApiFact(NamedTuple):
    """A control node's public address, beside its private one."""

    address: str
    is_open: bool
    is_chosen: bool
    """Whether a setting opened or closed it."""


def evaluate(machine: MachineSettings, address: str, *, has_marker: bool) -> PublicApiFact | None:
    """Return the state of the API at the default route's `address`, if that is another, public one.

    `has_marker` says whether the control node serves it without a flag.
    """
    if (
        not (machine.is_control and ip_families.is_public_ipv4(address))
        or address == machine.address
    ):
        return None
    setting, external = machine.values["public_api"], machine.values["external_address"]
    if setting is not None or external:
        return PublicApiFact(address, setting is not False and external != "none", is_chosen=True)
    if machine.values["control_plane_endpoint"].partition(":")[0] == address:
        return PublicApiFact(address, is_open=True, is_chosen=True)
    return PublicApiFact(address, has_marker, is_chosen=False)


def read() -> PublicApiFact | None:
    """Return the state of this installed machine. It needs root. Raises ApiError."""
    machine, marker = host.stored_settings(), CONTROL_DIR / host_addresses.DETECTION_MARKER
    if machine is None:
        return None
    return evaluate(machine, host_addresses.source_address(), has_marker=marker.exists())


def how_to_open(fact: PublicApiFact) -> str:
    """Return a sentence for those who must reach a closed API from outside."""
    return (
        f"The API is closed on the public address {fact.address}. To let laptops and machines on"
        f" other networks reach it, run `{OPEN}` on each control node."
    )


async def collect(scope: CheckScope) -> PublicApiFact | None:
    """Examine the machine, if it is installed and the user is root."""
    if os.geteuid() or scope.up or scope.preflight or scope.settings.data_dir != layout.DATA:
        return None
    return await in_daemon_thread(read)


def _check(fact: PublicApiFact) -> list[CheckResult]:
    if not fact.is_open:
        return [ok(f"closed on {fact.address}; `{OPEN}` opens it")]
    if fact.is_chosen:
        return [ok(f"open on {fact.address}, as the settings ask")]
    return [
        warning(
            f"the API and the dashboard also answer on the public address {fact.address}",
            f"unless laptops or nodes on other networks use it, run `{CLOSE}` on each control node;"
            f" to keep it open, run `{OPEN}`",
        )
    ]


CHECK = HealthCheck("public API", "whether the API is on a public address", PublicApiFact, _check)
