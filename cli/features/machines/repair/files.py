"""Repair the release, the settings and the units of a machine."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.errors import ApiError
from holdfast.cli.features.machines import (
    drift,
    host,
    host_files,
    installation,
    layout,
    releases,
    settings,
    units,
)
from holdfast.cli.features.machines.quarantine import quarantine
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings


def find_fundamental() -> Repair | None:
    """Return the fault that keeps the other finders from working, if there is one."""
    if marker := host.unfinished():
        again = RecoveryStep(f"run `holdfast {marker.command}` again, as you did before", ())
        return Repair(f"`holdfast {marker.command}` has not finished here", advice=(again,))
    if not releases.current():
        problem = f"{releases.ROOT / releases.CURRENT} does not lead to a release"
        return Repair(problem, "link the release again", _link_release)
    try:
        settings.load()
    except ApiError as error:
        problem = error.message if layout.SETTINGS.exists() else f"{layout.SETTINGS} is missing"
        if layout.SETTINGS_COPY.exists():
            return Repair(problem, "restore the settings that were last applied", _restore_settings)
        commands = [f"mv {layout.SETTINGS} {layout.DATA}"] if layout.SETTINGS.exists() else []
        step = RecoveryStep("recover the settings from the units", (*commands, "holdfast init"))
        return Repair(problem, advice=(step,))
    return None


def _link_release() -> None:
    """Choose the release that still runs or else, so that the store opens, the newest format."""

    def rank(name: str) -> tuple[bool, int, float]:
        manifest, file = releases.manifest_of(releases.ROOT / name), releases.ROOT / name / "bin"
        return name in running, manifest.format if manifest else 0, file.stat().st_ctime

    running = drift.running_releases()
    releases.switch(max(releases.installed() or [releases.stage_running()], key=rank))
    installation.defer_to_current_release()


def _restore_settings() -> None:
    machine = settings.load(layout.SETTINGS_COPY)
    quarantine(layout.SETTINGS)
    settings.save(machine)


def find(machine: MachineSettings, _options: RepairOptions) -> Iterator[Repair]:
    """Find the files that differ from what the settings imply."""
    if not layout.COMMAND.exists():
        yield Repair(f"{layout.COMMAND} is missing", "link the command", installation.link_command)
    paths = [
        *(layout.UNITS / name for name in units.outdated(machine)),
        *host_files.outdated(machine),
    ]
    for path in paths:
        if path != layout.SETTINGS_COPY:  # Every repair of a file renews it.
            state = "does not match the settings" if path.exists() else "is missing"
            yield Repair(f"{path} {state}", "write the files again", partial(_write, machine))


def _write(machine: MachineSettings) -> None:
    quarantine(*(layout.UNITS / name for name in units.outdated(machine)))
    units.write(machine)
