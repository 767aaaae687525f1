"""`holdfast maintenance-window`: set or remove the MaintenanceWindow named "default"."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.machines.machines import WINDOWS
from holdfast.cli import session, waits
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

NAME = "default"
_DAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")


def parse_days(text: str) -> list[str]:
    """Parse days and ranges, such as "Mon-Wed,saturday". Raises click.BadParameter."""

    def index(word: str) -> int:
        for number, day in enumerate(_DAYS):
            if word.strip().lower() in (day, day[:3]):
                return number
        raise click.BadParameter(f'"{word}" is not a day such as Mon')

    chosen: set[int] = set()
    for part in text.split(","):
        first, dash, last = part.partition("-")
        length = (index(last) - index(first)) % 7 if dash else 0
        chosen.update((index(first) + offset) % 7 for offset in range(length + 1))
    return [_DAYS[number][:3].title() for number in sorted(chosen)]


@click.group("maintenance-window")
def command() -> None:
    """Choose when machines reboot if their operating system asks for it.

    Without a window, no machine reboots by itself. `holdfast get maintenancewindows` shows it.
    """


@command.command("set")
@click.option(
    "--days",
    type=parse_days,
    default="Mon-Sun",
    metavar="DAYS",
    help="The days on which it opens, such as Sat,Sun or Mon-Thu.",
)
@click.option("--start", required=True, metavar="HH:MM", help="The time of day at which it opens.")
@waits.duration_option(
    "--duration",
    "duration_s",
    type=lambda text: waits.parse_whole_seconds(text, needs_unit=True),
    default="2h",
    help="How long it stays open, from 15m to 24h.",
)
@click.option("--time-zone", default="UTC", help="The time zone, such as Europe/Berlin.")
@session.flags
def set_window(
    target: ClusterTarget, days: list[str], start: str, duration_s: int, time_zone: str
) -> None:
    """Create or replace the maintenance window."""
    from holdfast.api.features.machines import windows
    from holdfast.api.kinds import cells

    manifest = {
        "apiVersion": "holdfast.dev/v1",
        "kind": "MaintenanceWindow",
        "metadata": {"name": NAME},
        "spec": {
            "days": days,
            "start": f"0{start}" if start.find(":") == 1 else start,
            "durationMinutes": duration_s // 60,
            "timeZone": time_zone,
        },
    }
    body = json.dumps(manifest).encode()
    window = session.run(
        target, lambda client: client.apply(WINDOWS, NAME, "", body, force=True), "holdfast"
    )
    now, state = time.time(), ""
    if windows.open_since([window], now) is not None:
        state = "; it is open now"
    elif period := windows.next_period([window], now):
        state = f"; it opens in {cells.duration(period[0] - now)}"
    click.echo(f"maintenancewindow/{NAME} set{state}")


@command.command("remove")
@session.connected
async def remove_window(client: Client, _target: ClusterTarget) -> None:
    """Remove the maintenance window."""
    with tolerating(Reason.NOT_FOUND):
        await client.delete(WINDOWS, NAME)
    click.echo(f"maintenancewindow/{NAME} removed")
    for other in (await client.list(WINDOWS)).objects:
        session.warn(f"machines still reboot in maintenancewindow/{other.metadata.name}")
