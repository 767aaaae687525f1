"""Render a machine's systemd units from its settings.

The functions take the name of the installed release that the units will start. It matters only for
a rollback to one that lacks some programs or flags, and defaults to the running one.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from holdfast.api.features.enrollment.cluster_settings import PREFIX
from holdfast.cli.features.machines import host_files, layout, purge, releases, systemd
from holdfast.cli.features.machines.purge import EXECUTOR
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.files import atomic_files, configured_mounts
from holdfast.system.files.atomic_files import Durability

TEMPLATES = Path(__file__).with_name("templates")


def _programs(settings: MachineSettings, release: str) -> list[str]:
    modules = {name: name for name in settings.programs} | {EXECUTOR: "cli/features/machines"}
    is_other = release in releases.installed()
    return [
        name for name, path in modules.items() if not is_other or releases.has_module(release, path)
    ]


def render(settings: MachineSettings, release: str = "") -> dict[str, str]:
    """Return the text of each of the machine's units, by file name."""
    import jinja2

    environment = jinja2.Environment(  # noqa: S701 (the output is not HTML)
        trim_blocks=True, keep_trailing_newline=True, undefined=jinja2.StrictUndefined
    )
    values, programs = settings.values, _programs(settings, release)
    node_ips = (
        values["ipv6_address" if ":" in cidr else "address"]
        for cidr in values["service_cidr"].split(",")
    )
    derived = {
        "notifies": not release.startswith("0.1."),
        "self_managing": EXECUTOR in programs,
        "dns": settings.network.dns,
        "node_ips": ",".join(node_ips),
        "linked_mounts": "".join(f" {shlex.quote(point)}" for point in _linked_mounts()),
    }
    variables = {PREFIX + name: value for name, value in {**values, **derived}.items()}
    return {
        path.stem: environment.from_string(path.read_text("utf-8")).render(variables)
        for name in programs
        for path in sorted(TEMPLATES.glob(f"holdfast-{name}.*.j2"))
    }


def _linked_mounts() -> list[str]:
    """Return the mounts that a boot would not await, because systemd follows no link to them."""
    folders = (layout.DATA, layout.CONTROL_DIR, layout.NODE_DIR)
    return [
        str(mount.point).replace("%", "%%")
        for mount in configured_mounts.serving(folders, configured_mounts.read())
        if mount.may_be_late
        and not (mount.point.is_relative_to(layout.DATA) or layout.DATA.is_relative_to(mount.point))
    ]


def outdated(settings: MachineSettings, release: str = "") -> dict[str, str]:
    """Return the part of `render` that differs from the installed files."""
    return {
        name: text
        for name, text in render(settings, release).items()
        if host_files.installed_text(layout.UNITS / name) != text
    }


def obsolete(settings: MachineSettings, release: str = "") -> dict[str, Path]:
    """Return the installed optional services that the machine no longer has, by program."""
    unwanted = {"gateway", "storaged", EXECUTOR}.difference(_programs(settings, release))
    return {name: path for name, path in purge.installed_units().items() if name in unwanted}


def write(settings: MachineSettings, release: str = "") -> None:
    """Install the units and `host_files`, without starting any. Raises ApiError or OSError."""
    host_files.write(settings)
    for name, text in outdated(settings, release).items():
        atomic_files.write(layout.UNITS / name, text.encode(), Durability.NEW, 0o644)
    systemd.systemctl("daemon-reload")


def upgrade(settings: MachineSettings) -> None:
    """Like `write`, and also enable the path units that the previous release did not have."""
    triggers = [name for name in render(settings) if name.endswith(".path")]
    added = [name for name in triggers if not (layout.UNITS / name).exists()]
    write(settings)
    if added:
        systemd.systemctl("enable", "--quiet", "--now", *added)
        atomic_files.sync(layout.UNITS / "multi-user.target.wants")


def started_at_boot(settings: MachineSettings, release: str = "") -> list[str]:
    """Return the units that always run. The path units among them start the others on demand."""
    return [name for name, text in render(settings, release).items() if "\n[Install]\n" in text]


def enable(settings: MachineSettings, release: str = "") -> None:
    """Have the units start at boot, and start the path units now. Raises ApiError."""
    names = started_at_boot(settings, release)
    systemd.systemctl("enable", "--quiet", *names)
    if triggers := [name for name in names if name.endswith(".path")]:
        systemd.systemctl("start", *triggers)
    atomic_files.sync(layout.UNITS / "multi-user.target.wants")
