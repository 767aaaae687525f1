"""The files, apart from its units, with which Holdfast configures a machine.

They give the HTTP proxy to the programs that reach the internet, have containerd wait for its disk,
and keep needrestart from restarting control nodes without regard to the quorum. `purge` removes
them.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from holdfast.api.errors import ApiError
from holdfast.cli.features.machines import layout, purge, settings, system_services, systemd
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.network import proxy_variables
from holdfast.system.packages import outside_programs

PROXY = layout.SETTINGS_DIR / "proxy.env"
"""It may hold a password, so the units name this file instead of having the variables."""
_NEEDRESTART = """\
# Holdfast reports outdated libraries, and `holdfast reboot` restarts one machine at a time.
$nrconf{override_rc}{qr(^holdfast-)} = 0;
"""
_CONTAINERD_MOUNTS = f"""\
# A disk that is mounted late would hide the images and containers of a running containerd.
[Unit]
RequiresMountsFor={outside_programs.RUNTIME_ROOT}
"""
_LOCAL = ("localhost", "127.0.0.1", "127.0.0.0/8", "::1", ".svc", ".cluster.local")


def proxy_environment(machine: MachineSettings) -> dict[str, str]:
    """Return the environment of a program that uses the proxy. It is empty without a proxy."""
    values = machine.values
    own = (machine.address, values["pod_cidr"], values["service_cidr"])
    proxies = dict.fromkeys(("http_proxy", "https_proxy"), values["http_proxy"])
    return proxy_variables.for_child(proxies, (*_LOCAL, *own, *values["no_proxy"]))


def use_proxy(machine: MachineSettings | None = None) -> None:
    """Have this process use the machine's proxy, unless its environment names one."""
    if not proxy_variables.for_child(os.environ):
        with contextlib.suppress(ApiError):  # This is a workstation, or the user is not root.
            os.environ.update(proxy_environment(machine or settings.load()))


def render(machine: MachineSettings) -> dict[Path, str]:
    """Return the text of each file. A file without text must not exist."""
    proxy = "".join(f"{name}='{value}'\n" for name, value in proxy_environment(machine).items())
    drop_in = f"[Service]\nEnvironmentFile=-{PROXY}\n" if proxy and machine.is_node else ""
    return {
        PROXY: proxy,
        purge.CONTAINERD_DROP_IN: drop_in,
        purge.CONTAINERD_MOUNTS: _CONTAINERD_MOUNTS if machine.is_node else "",
        purge.NEEDRESTART: _NEEDRESTART,
        layout.SETTINGS_COPY: settings.encode(machine),
    }


def outdated(machine: MachineSettings) -> dict[Path, str]:
    """Return the part of `render` that differs from the installed files."""
    return {path: text for path, text in render(machine).items() if text != installed_text(path)}


def installed_text(path: Path) -> str:
    """Return a file's text, or "" if it does not exist."""
    return path.read_text("utf-8", "replace") if path.exists() else ""


def write(machine: MachineSettings) -> None:
    """Install the files, and restart containerd if its proxy has changed. Containers stay."""
    changes = outdated(machine)
    for path, text in changes.items():
        if text:
            path.parent.mkdir(parents=True, exist_ok=True)
            mode = atomic_files.PRIVATE_MODE if path in (PROXY, layout.SETTINGS_COPY) else 0o644
            atomic_files.write(path, text.encode(), Durability.NEW, mode)
        else:
            path.unlink()
    if machine.is_node and changes.keys() & {PROXY, purge.CONTAINERD_DROP_IN}:
        systemd.systemctl("daemon-reload")
        system_services.restart_containerd()
