"""`holdfast machine-executor`: perform the cluster's request to this machine, as root.

holdfast-machine.service runs it whenever a request's file exists, also after a boot. The journal
records an attempt before it begins, and the end before the file is deleted. An interrupted action
is therefore called again, and knows that, but one that has ended never is.
"""

from __future__ import annotations

import pkgutil
import time
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines.machines import REBOOT, MachineRequestPhase, UpgradeTask
from holdfast.system.packages import apt
from holdfast.system.process import subprocesses
from holdfast.system.text.phrases import truncate

if TYPE_CHECKING:
    from holdfast.api.features.machines.spool import RequestSpool
    from holdfast.api.machines.v1.machines_pb2 import MachineRequest

ACTIONS: dict[str, str] = {
    REBOOT: f"{__name__}:reboot",
    **dict.fromkeys(UpgradeTask, "holdfast.cli.features.upgrades.tasks:perform"),
}
"""The "module:function" of each action.

The function takes the request and an `ActionAttempt`, and returns a message or raises ActionError.
"""
ATTEMPTS_MAX = 5
FINISHED_IDS_MAX = 100
MESSAGE_BYTES_MAX = 2048
SHUTDOWN_S = 600.0
"""How long systemd may take to stop the executor once it has accepted a reboot."""


class ActionError(Exception):
    """An action has failed. `reason` is a CamelCase code, and `message` one sentence."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason
        self.message = message


@dataclass(frozen=True, slots=True)
class ActionAttempt:
    """One call of an action."""

    number: int
    """It is above 1 if earlier attempts were interrupted."""
    rebooted: bool
    """Whether the machine has booted since the first attempt."""
    directory: Path
    """Where the action may keep files."""
    progress: Callable[[str], None]
    """Shows a message in the Machine's status."""


@click.command("machine-executor", hidden=True)
@click.option(
    "--dir",
    "directory",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    required=True,
    help="The directory of the requests and the journal.",
)
def command(directory: Path) -> None:
    """Perform the cluster's request to this machine. systemd runs this command."""
    from holdfast.api.features.machines import host, spool

    try:
        execute(spool.RequestSpool(directory), host.boot_id(), ACTIONS)
    except OSError as error:
        raise ApiError(Reason.INTERNAL, f"cannot use {directory}: {error.strerror}") from None


def execute(spool: RequestSpool, boot_id: str, actions: Mapping[str, str]) -> None:
    """Perform or resume the waiting request, and delete it. Raises OSError."""
    request, journal = spool.request(), spool.journal()
    if not request.id or request.id in journal.finished_ids:
        spool.clear()
        return
    result = journal.result
    if result.id != request.id:
        result.Clear()
        result.id, result.action = request.id, request.action
        journal.attempts, journal.boot_id = 0, boot_id

    def record(message: str) -> None:
        result.message = truncate(message or result.phase, MESSAGE_BYTES_MAX)
        spool.save(journal)
        click.echo(f"{request.action} {request.id}: {result.message}")

    journal.attempts += 1
    result.phase = MachineRequestPhase.RUNNING
    record("started")
    attempt = ActionAttempt(journal.attempts, boot_id != journal.boot_id, spool.directory, record)
    try:
        result.phase, message = MachineRequestPhase.SUCCEEDED, _call(request, attempt, actions)
    except ActionError as error:
        result.phase, result.reason = MachineRequestPhase.FAILED, error.reason
        message = error.message
    journal.finished_ids[:] = [*journal.finished_ids, request.id][-FINISHED_IDS_MAX:]
    record(message)
    spool.clear()


def _call(request: MachineRequest, attempt: ActionAttempt, actions: Mapping[str, str]) -> str:
    if request.action not in actions:
        raise ActionError("UnknownAction", f"this machine's release has no action {request.action}")
    if attempt.number > ATTEMPTS_MAX:
        raise ActionError("Interrupted", f"the action was interrupted {ATTEMPTS_MAX} times")
    try:
        return str(pkgutil.resolve_name(actions[request.action])(request, attempt))
    except ActionError:
        raise
    except Exception as error:
        traceback.print_exc()  # for the system's journal
        raise ActionError("ActionFailed", str(error) or type(error).__name__) from None


def reboot(_request: MachineRequest, attempt: ActionAttempt) -> str:
    """Reboot the machine. The attempt after the boot succeeds, also if the power was cut."""
    if attempt.rebooted:
        return "the machine has rebooted"
    arguments = ["systemctl", "reboot"]
    with apt.excluded():  # An update of libc asks for the reboot before apt has finished.
        done = subprocesses.run(arguments)
    if done.returncode > 0:  # A signal is the shutdown itself.
        raise ActionError("RebootRejected", f"systemctl reboot failed: {done.stderr.strip()}")
    time.sleep(SHUTDOWN_S)
    raise ActionError("RebootRejected", "systemd accepted the reboot, but did not carry it out")
