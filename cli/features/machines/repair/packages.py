"""Install the programs again that someone has removed from a machine."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.errors import ApiError, Reason
from holdfast.cli.features.machines import host_files, systemd
from holdfast.cli.features.machines.repair import services
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.packages import apt, installed_programs, outside_programs


def find(machine: MachineSettings, _options: RepairOptions) -> Iterator[Repair]:
    """Find that programs are missing without which the machine cannot run pods or Services."""
    needed = (p for p in outside_programs.used_by(is_node=machine.is_node) if not p.is_optional)
    absent = [program for program in needed if not installed_programs.find(program).path]
    if not absent:
        return
    names = list(dict.fromkeys(program.package for program in absent))
    command = f"{outside_programs.INSTALL_COMMAND} --reinstall {' '.join(names)}"
    yield Repair(
        f"these programs are not installed: {', '.join(program.name for program in absent)}",
        f"install {', '.join(names)} with apt-get",
        partial(_install, machine, names),
        (RecoveryStep("install them yourself", (command, "holdfast repair")),),
        is_exclusive=True,
    )


def _install(machine: MachineSettings, names: Sequence[str]) -> None:
    host_files.use_proxy(machine)
    try:
        apt.satisfy(names)
    except apt.AptError as error:
        raise ApiError(Reason.UNAVAILABLE, f"apt-get failed: {error}") from None
    systemd.systemctl("daemon-reload")
    services.restart_programs()
