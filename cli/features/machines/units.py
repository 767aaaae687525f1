"""Render a machine's systemd units from its settings.

The templates are links to those of the Ansible roles, and give the same text as they do there.
"""

from __future__ import annotations

from pathlib import Path

from holdfast.api import atomic_files
from holdfast.api.atomic_files import Durability
from holdfast.api.features.enrollment.cluster_settings import PREFIX
from holdfast.cli.features.machines import layout, systemd
from holdfast.cli.features.machines.purge import EXECUTOR
from holdfast.cli.features.machines.settings import MachineSettings

TEMPLATES = Path(__file__).with_name("templates")


def render(settings: MachineSettings) -> dict[str, str]:
    """Return the text of each of the machine's units, by file name."""
    import jinja2

    environment = jinja2.Environment(  # noqa: S701 (the output is not HTML)
        trim_blocks=True, keep_trailing_newline=True, undefined=jinja2.StrictUndefined
    )
    environment.filters["bool"] = bool
    values = settings.values
    node_ips = (
        values["ipv6_address" if ":" in cidr else "address"]
        for cidr in values["service_cidr"].split(",")
    )
    derived = {
        "tells": True,
        "self_managing": True,
        "dns": settings.network.dns,
        "node_ips": ",".join(node_ips),
    }
    variables = {PREFIX + name: value for name, value in {**values, **derived}.items()}
    return {
        path.stem: environment.from_string(path.read_text("utf-8")).render(variables)
        for name in (*settings.programs, EXECUTOR)
        for path in sorted(TEMPLATES.glob(f"holdfast-{name}.*.j2"))
    }


def outdated(settings: MachineSettings) -> dict[str, str]:
    """Return the part of `render` that differs from the installed files."""
    return {
        name: text
        for name, text in render(settings).items()
        if not (path := layout.UNITS / name).exists() or path.read_text("utf-8") != text
    }


def write(settings: MachineSettings) -> None:
    """Install the units, without starting or restarting any. Raises ApiError or OSError."""
    for name, text in outdated(settings).items():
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


def enable(settings: MachineSettings) -> None:
    """Have the units start at boot, and start the path units now. Raises ApiError."""
    names = [name for name, text in render(settings).items() if "\n[Install]\n" in text]
    systemd.systemctl("enable", "--quiet", *names)
    systemd.systemctl("start", *(name for name in names if name.endswith(".path")))
    atomic_files.sync(layout.UNITS / "multi-user.target.wants")
