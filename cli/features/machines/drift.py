"""Find how an installed machine differs from its desired settings and release. Nothing changes."""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from holdfast.cli.features.machines import (
    firewall,
    host,
    host_files,
    layout,
    releases,
    system_services,
    systemd,
    units,
)
from holdfast.cli.features.machines.settings import MachineSettings


@dataclass(frozen=True, slots=True)
class MachineDrift:
    """What `holdfast init` has to do."""

    steps: tuple[str, ...]
    """A description of each change, without secrets. It is empty if the machine is up to date."""
    needs_restart: bool


def find(machine: MachineSettings, release: str) -> MachineDrift:
    """Compare the machine with these settings and this release. Raises ApiError or OSError."""
    stored, files = host.stored_settings(), host_files.outdated(machine)
    changed = [
        name for name, new in machine.values.items() if stored and stored.values[name] != new
    ]
    restarts = [] if running_releases() == {release} else [f"switch to the release {release}"]
    if host_files.PROXY in files or "http_proxy" in changed:
        restarts.append("change the HTTP proxy")
    others = [f"change the setting {name}" for name in changed] if stored else ["save the settings"]
    others += [f"{'write' if text else 'remove'} {path}" for path, text in files.items()]
    for name, text in units.outdated(machine, release).items():
        path = layout.UNITS / name
        before = host_files.installed_text(path).splitlines()
        diff = difflib.unified_diff(before, text.splitlines(), str(path), str(path), lineterm="")
        (restarts if before else others).append("\n".join(diff))
    others += _repairs(machine, release)
    restarts += ["restart Holdfast's programs, but no pod"] if restarts else []
    return MachineDrift((*others, *restarts), bool(restarts))


def running_releases() -> set[str]:
    """Return the current release, and any that an interrupted command has left running."""
    pids = (systemd.state(unit, "MainPID") for unit in (layout.CONTROL_UNIT, *layout.NODE_UNITS))
    running = {name for pid in pids for name in releases.of_process(Path("/proc", pid))}
    return running - {releases.CURRENT} | {releases.current()}


def _repairs(machine: MachineSettings, release: str) -> Iterator[str]:
    yield from (f"remove {path}" for path in units.obsolete(machine, release).values())
    idle = host.units_without_data()
    for unit in units.started_at_boot(machine, release):
        if not systemd.is_enabled(unit):
            yield f"enable {unit}"
        if unit not in idle and systemd.state(unit) != "active":
            yield f"start {unit}"
    if machine.is_node and not system_services.is_containerd_prepared():
        yield "configure containerd"
    yield from (f"allow {rule} in ufw" for rule in firewall.to_open(machine))
