"""`holdfast cluster certificates`, `rotate-ca` and `rotate-token-key`."""

from __future__ import annotations

import asyncio
import math
import time
from functools import partial
from typing import TYPE_CHECKING

import click

from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.rotation import rotations
from holdfast.api.features.rotation.rotations import RotatedKey, RotationPhase
from holdfast.cli import session
from holdfast.cli.features.rotation.extend_certificate import update_kubeconfig
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.rotation_pb2 import KeyRotation, ListCredentialsReply, RotationWait

POLL_S = 0.5
OVERLAP_S_MIN = 5
"""This command needs some time to update the kubeconfig."""
QUIET_S = 3.0
"""How long a wait lasts before it is shown. Machines that are up answer sooner."""
_TRANSIENT = (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.TIMEOUT)
_AFTER_CA = (
    "Take a new backup, and save authority/ca.key again if you keep it apart: "
    "earlier backups restore the old CA."
)


@click.command("certificates")
@session.connected
@reports.flag
async def certificates(client: Client, _target: ClusterTarget, as_json: bool) -> None:
    """List the cluster's own certificates and keys, and what their rotations wait for."""
    from holdfast.api.values.times import time_text

    reply, rows = await _list(client), []
    if as_json:
        reports.print_json(reports.of_message(reply))
        return
    for item in reply.credentials:
        expiry = time_text(item.expires_at_s) if item.expires_at_s else "never"
        expiry += " (soon)" * item.expires_soon
        rows.append([item.kind, printable(item.name), item.state, expiry, item.renewal])
    for line in format_table(["KIND", "NAME", "STATE", "EXPIRES", "RENEWAL"], rows):
        click.echo(line)
    for rotation in reply.rotations:
        since = f" since {time_text(rotation.phase_since_s)}" if rotation.phase_since_s else ""
        click.echo(f"\n{_headline(rotation)}{since}")
        for wait in rotation.waits:
            _print_wait(wait)


def _rotation_command(name: str, key: RotatedKey, description: str) -> click.Command:
    @click.command(name, help=description)
    @session.flags
    @duration_option(
        "--overlap",
        help="How long the old key stays valid at least, after the nodes have changed. "
        "Defaults to 2m.",
    )
    @click.option(
        "--skip",
        type=click.Choice(rotations.SKIPPABLE[key]),
        multiple=True,
        help="Do not wait for these, although they may lose access. May be repeated.",
    )
    @click.option(
        "--wait/--no-wait", default=True, help="Follow the rotation until it is completed."
    )
    @duration_option(
        "--timeout", default="0s", help="Stop following after this time, and fail. 0 means never."
    )
    def rotate(
        target: ClusterTarget,
        overlap: float | None,
        skip: tuple[str, ...],
        wait: bool,
        timeout: float,
    ) -> None:
        from holdfast.api.rpc.v1.rotation_pb2 import KeyRotation, RotateRequest

        if overlap is not None and overlap > rotations.OVERLAP_S_MAX:
            raise click.UsageError("--overlap must be at most 365 days")
        overlap_s = None if overlap is None else max(math.ceil(overlap), OVERLAP_S_MIN)
        request = RotateRequest(key=key, skip=skip, overlap_s=overlap_s)

        async def start(client: Client) -> KeyRotation:
            return await session.call(
                client, rotations.ROTATE, request, KeyRotation, f"cluster {name}"
            )

        # New options can end the overlap at once, which must not lock the caller out.
        is_renewed = key == RotatedKey.CA and session.run(target, partial(_catch_up, target))
        rotation = session.run(target, start)
        click.echo(_headline(rotation))
        if wait:
            _Follower(target, rotation, timeout or math.inf).run(is_renewed=is_renewed)

    return rotate


class _Follower:
    """Prints a rotation's progress, and takes the caller's kubeconfig through one of the CA."""

    def __init__(self, target: ClusterTarget, rotation: KeyRotation, timeout_s: float) -> None:
        self._target = target
        self._rotation = rotation
        self._phase_seen_at = time.monotonic()
        self._deadline = self._phase_seen_at + timeout_s
        self._shown: set[str] = set()
        self._warnings = session.WarningPrinter()

    def run(self, *, is_renewed: bool) -> None:
        """Return when the rotation is completed. Raises ApiError."""
        is_ca = self._rotation.key == RotatedKey.CA
        # Each connection reads the kubeconfig that the one before has written.
        if is_ca and not is_renewed:
            session.run(self._target, partial(self._follow, until=RotationPhase.REISSUING))
        session.run(self._target, partial(self._follow, until=RotationPhase.COMPLETED))
        if is_ca:
            click.echo(_AFTER_CA)

    async def _follow(self, client: Client, until: RotationPhase) -> None:
        order, key = list(map(str, RotationPhase)), self._rotation.key
        while True:
            try:
                self._show(
                    next(item for item in (await _list(client)).rotations if item.key == key)
                )
                if order.index(self._rotation.phase) >= order.index(until):
                    if key == RotatedKey.CA:
                        await update_kubeconfig(client, self._target)
                    return
            except ApiError as error:
                if error.reason not in _TRANSIENT:
                    raise
                self._warnings.warn(error.message)
            if time.monotonic() > self._deadline:
                message = (
                    "the rotation goes on: `holdfast cluster certificates` shows what it waits for"
                )
                raise ApiError(Reason.TIMEOUT, message)
            await asyncio.sleep(POLL_S)

    def _show(self, rotation: KeyRotation) -> None:
        if rotation.phase != self._rotation.phase:
            click.echo(_headline(rotation))
            self._phase_seen_at, self._shown = time.monotonic(), set()
        self._rotation = rotation
        if time.monotonic() > self._phase_seen_at + QUIET_S:
            for wait in rotation.waits:
                if wait.message not in self._shown:
                    _print_wait(wait)
            self._shown = {wait.message for wait in rotation.waits}


async def _catch_up(target: ClusterTarget, client: Client) -> bool:
    """Update the kubeconfig and return True, if a new CA is waiting for its users."""
    is_due = any(
        item.key == RotatedKey.CA
        and item.phase in (RotationPhase.REISSUING, RotationPhase.OVERLAPPING)
        for item in (await _list(client, "rotate-ca")).rotations
    )
    if is_due:
        await update_kubeconfig(client, target)
    return is_due


async def _list(client: Client, command: str = "certificates") -> ListCredentialsReply:
    from holdfast.api.rpc.v1.rotation_pb2 import ListCredentialsReply, ListCredentialsRequest

    return await session.call(
        client,
        rotations.LIST,
        ListCredentialsRequest(),
        ListCredentialsReply,
        f"cluster {command}",
    )


def _headline(rotation: KeyRotation) -> str:
    return f"Rotation of {rotations.TITLES.get(rotation.key, rotation.key)}: {rotation.phase}"


def _print_wait(wait: RotationWait) -> None:
    click.echo(f"  Waiting: {printable(wait.message)}")
    if wait.step:
        click.echo(f"    Next step: {wait.step}")


_RESUMING = (
    "The cluster carries the rotation out, even if you interrupt this command. While it is in "
    "progress, run the command again to follow it or to change its options."
)
_CA_HELP = (
    "Replace the cluster's CA and all of its certificates, without downtime.\n\n"
    "This command also updates your kubeconfig. Other users, and other copies of your kubeconfig, "
    f"need `holdfast certificate renew` before the old CA is retired.\n\n{_RESUMING}"
)
_TOKEN_HELP = (
    "Replace the key that signs service account tokens, without downtime.\n\n"
    f"Earlier tokens from `holdfast create token` stop working at the end.\n\n{_RESUMING}"
)


def register(cluster: click.Group) -> None:
    """Add the subcommands."""
    cluster.add_command(certificates)
    cluster.add_command(_rotation_command("rotate-ca", RotatedKey.CA, _CA_HELP))
    cluster.add_command(_rotation_command("rotate-token-key", RotatedKey.TOKENS, _TOKEN_HELP))
