"""The kernel's switches that forwarding needs, set and checked.

Values are those of this process's network namespace. A switch that cannot be set is said in one
sentence with the command that mends it; it is left as it is when `down` takes the rest away,
because nobody knows who else relies on it by then. The way out of localhost is the exception: it
is safe only behind our rules, so it opens after them and closes before they go.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import NamedTuple

ROOT = Path("/proc/sys")


class Switch(NamedTuple):
    """A file below ROOT and its value. module: which brings it, "" = every kernel has it."""

    name: str
    value: str
    module: str = ""


SWITCHES = (
    Switch("net/ipv4/ip_forward", "1"),
    # Pods on one bridge answer each other over the bridge: only with this switch does the answer
    # pass conntrack, which puts the service's address back.
    Switch("net/bridge/bridge-nf-call-iptables", "1", "br_netfilter"),
    # Seconds for which conntrack remembers a connection that was reset, and where it led. A client
    # that takes the same port for its next one would be led there again: to a pod that has ended.
    Switch("net/netfilter/nf_conntrack_tcp_timeout_close", "0", "nf_conntrack"),
)

LOCALHOST = "net/ipv4/conf/all/route_localnet"
"""Connections from 127.0.0.1 may leave this machine, so that node ports answer there. By itself it
would also let neighbours on a link reach what listens on localhost only."""


async def prepare() -> list[str]:
    """Set what is needed. Returns what could not be, one sentence each."""
    for switch in SWITCHES:
        if switch.module and not (ROOT / switch.name).exists():
            await _load(switch.module)
    return [problem for switch in SWITCHES if (problem := _set(switch))]


def wrong() -> list[str]:
    """Those that are not as `prepare` sets them, one sentence each."""
    return [f"{_key(name)} is not {value}" for name, value, _ in SWITCHES if _read(name) != value]


def open_localhost(marker: Path) -> list[str]:
    """Let localhost use node ports; call it when the rules stand. Returns as `prepare`.

    marker: a file that remembers that it was us.
    """
    try:
        if (ROOT / LOCALHOST).read_text().strip() == "1":
            return []
        marker.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        marker.touch()
    except OSError as error:
        return [f"node ports do not answer on 127.0.0.1: {error}"]
    problem = _set(Switch(LOCALHOST, "1"))
    if problem:
        marker.unlink()
    return [problem] if problem else []


def close_localhost(marker: Path) -> None:
    """Undo `open_localhost`, unless somebody else had opened it before. Raises OSError."""
    if marker.exists():
        (ROOT / LOCALHOST).write_text("0")
        marker.unlink()


def _key(name: str) -> str:
    return name.replace("/", ".")


def _read(name: str) -> str:
    try:
        return (ROOT / name).read_text().strip()
    except OSError:
        return ""


def _set(switch: Switch) -> str:
    name, value, module = switch
    path, key = ROOT / name, _key(name)
    try:
        if path.read_text().strip() != value:
            path.write_text(value)
    except FileNotFoundError:
        return f"{key} is missing: load the kernel module {module} (modprobe {module})"
    except OSError as error:
        return f"{key} cannot be set ({error.strerror}): run sysctl -w {key}={value} as root"
    return ""


async def _load(module: str) -> None:
    try:
        process = await asyncio.create_subprocess_exec(
            *("modprobe", module),
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.DEVNULL,
        )
    except OSError:
        return  # no modprobe: the missing switch is reported
    await process.wait()
