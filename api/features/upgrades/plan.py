"""Which machines an upgrade changes, in which order, and what keeps it from starting.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api import release
from holdfast.api.features.machines.machines import CONTROL, is_ready

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import Machine
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgradeSpec

_ADOPT = "install the package there and run `holdfast init`, or upgrade it with Ansible"


def is_control(machine: Machine) -> bool:
    """Return whether a machine runs a control node."""
    return CONTROL in machine.status.roles


def releases_of(machine: Machine) -> set[str]:
    """Return the releases that a machine's programs run, and the one that they would start from."""
    status = machine.status
    return {status.currentRelease, status.controlRelease, status.nodeRelease} - {""}


def runs(machine: Machine, name: str) -> bool:
    """Return whether a machine has completely switched to a release."""
    return releases_of(machine) == {name}


def checksum_for(spec: ClusterUpgradeSpec, machine: Machine) -> str:
    """Return the checksum of the package for a machine's architecture, or "" if there is none."""
    wanted = machine.status.architecture
    return next((each.sha256 for each in spec.packages if each.architecture == wanted), "")


def in_order(spec: ClusterUpgradeSpec, machines: Iterable[Machine], leader: str) -> list[Machine]:
    """Return the machines that are not skipped: the followers, the leader, and then the nodes."""
    skipped = set(spec.skippedMachines)
    return sorted(
        (each for each in machines if is_control(each) or each.metadata.name not in skipped),
        key=lambda each: (not is_control(each), each.metadata.name == leader, each.metadata.name),
    )


def why_unsupported(version: str, storage_format: int) -> str:
    """Return why this program cannot upgrade a cluster of this version and data format, or ""."""
    if obstacle := release.why_too_old("the cluster", version):
        return f"{obstacle}, using its own `holdfast` command or playbooks"
    return release.why_format_too_old(storage_format)


def why_unable(spec: ClusterUpgradeSpec, machine: Machine) -> str:
    """Return why a machine cannot move to the release by itself, or ""."""
    name, status = machine.metadata.name, machine.status
    if not (status.managed and status.currentRelease):
        return f"machine {name} cannot upgrade itself: {_ADOPT}"
    if not checksum_for(spec, machine):
        return f"machine {name} needs the package for {status.architecture}: name that one too"
    for version in sorted(releases_of(machine)):
        if obstacle := release.why_too_old(f"machine {name}", version):
            return obstacle
    if release.exceeds_skew(status.currentRelease, spec.release):
        return (
            f"machine {name} runs {status.currentRelease}, which is too far from {spec.release}: "
            "upgrade by one minor release at a time"
        )
    return ""


def why_not_skip(skipped: Iterable[str], machines: Sequence[Machine], nodes: Sequence[str]) -> str:
    """Return why these names cannot be skipped, or "". `nodes` are the names of the Nodes."""
    controls = {each.metadata.name for each in machines if is_control(each)}
    for name in skipped:
        if name in controls:
            return f"--skip: {name} is a control node, which must take part or be removed"
        if name not in nodes:
            return f'--skip: there is no node "{name}"'
    return ""


def why_not_start(
    spec: ClusterUpgradeSpec, machines: Sequence[Machine], nodes: Sequence[str]
) -> str:
    """Return the first reason why an upgrade would not reach every machine, or ""."""
    if not any(map(is_control, machines)):
        return "the machines have not reported yet: try again in a few seconds"
    for machine in in_order(spec, machines, ""):
        name = machine.metadata.name
        if not is_ready(machine):
            other = "remove it" if is_control(machine) else f"leave it out with --skip {name}"
            return f"machine {name} is not ready: start it, or {other}"
        if obstacle := why_unable(spec, machine):
            return obstacle
    known = {*spec.skippedMachines, *(each.metadata.name for each in machines)}
    if silent := set(nodes) - known:
        return f"node {min(silent)} cannot upgrade itself: leave it out with --skip, or {_ADOPT}"
    return ""
