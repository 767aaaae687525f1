"""Checks and prepares the IPv6 settings of this process's network namespace."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

SETTINGS = Path("/proc/sys/net/ipv6/conf")


def is_enabled(settings: Path = SETTINGS) -> bool:
    """Return whether new interfaces, such as a bridge, can have IPv6 addresses."""
    try:
        return (settings / "default" / "disable_ipv6").read_text().strip() == "0"
    except FileNotFoundError:
        return False


def iptables_commands() -> tuple[str, ...]:
    """Return "iptables", and "ip6tables" if this machine has an IPv6 nat table.

    This blocks while it runs ip6tables-save.
    """
    save = shutil.which("ip6tables-save")
    if save is None or not SETTINGS.exists():
        return ("iptables",)
    result = subprocess.run([save, "-t", "nat"], capture_output=True, check=False)
    return ("iptables",) if result.returncode else ("iptables", "ip6tables")


def keep_router_advertisements(settings: Path = SETTINGS) -> None:
    """Let the interfaces that accept router advertisements do so even when they forward.

    Call this before anything enables IPv6 forwarding. At that moment the kernel deletes the default
    routes that it learned on interfaces whose accept_ra is not 2. Raises OSError. `settings` is the
    directory that holds the IPv6 sysctls of each interface.
    """
    for interface in settings.iterdir():
        if interface.name in ("all", "default", "lo"):
            continue
        try:
            accepts = (interface / "accept_ra").read_text().strip() == "1"
            if accepts and (interface / "forwarding").read_text().strip() == "0":
                (interface / "accept_ra").write_text("2")
        except FileNotFoundError:
            continue  # The interface was removed meanwhile.
