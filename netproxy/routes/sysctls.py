"""Set and check the sysctls that forwarding needs, in this process's network namespace.

A sysctl that cannot be set is reported with the command that fixes it. `holdfast down` leaves the
values in place, because other programs may rely on them by then. The exception is route_localnet:
it is safe only behind the proxy's rules, so it is enabled after they are applied and disabled
before they are removed.

conntrack's size and timeouts get kube-proxy's values where that is possible. Forwarding works
without them, so a failure is not reported.
"""

from __future__ import annotations

import contextlib
import io
import os
import stat
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from holdfast.netproxy import subprocesses
from holdfast.netproxy.forwarding import IPV4_ONLY
from holdfast.system.network import host_ipv6, ip_families

ROOT = Path("/proc/sys")


class Sysctl(NamedTuple):
    """A required sysctl, named by its path below ROOT."""

    name: str
    value: str
    module: str = ""
    """The kernel module that provides it, or "" if every kernel has it."""
    family: str = ""
    """The IP family that needs it, or "" if every cluster does."""


IPV6_FORWARDING = Sysctl("net/ipv6/conf/all/forwarding", "1", "ipv6", ip_families.IPV6)

SYSCTLS = (
    Sysctl("net/ipv4/ip_forward", "1", family=ip_families.IPV4),
    IPV6_FORWARDING,
    # Pods on one bridge reply to each other directly. Only with this setting do the replies pass
    # conntrack, which restores the Service address.
    Sysctl("net/bridge/bridge-nf-call-iptables", "1", "br_netfilter", ip_families.IPV4),
    Sysctl("net/bridge/bridge-nf-call-ip6tables", "1", "br_netfilter", ip_families.IPV6),
    # How long conntrack keeps a connection after a reset. A client that reuses its source port
    # within that time would be sent to the same pod, even if that pod has exited.
    Sysctl("net/netfilter/nf_conntrack_tcp_timeout_close", "0", "nf_conntrack"),
)

LOCALHOST = "net/ipv4/conf/all/route_localnet"
"""Lets connections from 127.0.0.1 be routed off this host, so that NodePorts work on localhost.

Without a filter rule it would also expose localhost-only servers to neighbours on the link.
"""

RP_FILTER_LOOSE = "2"

CONNTRACK_ENTRIES_PER_CPU = 32 * 1024
CONNTRACK_ENTRIES_MIN = 128 * 1024
CONNTRACK_ENTRIES_MAX = 1024 * 1024
CONNTRACK_ENTRIES_PER_BUCKET = 4

CONNTRACK_TIMEOUTS_S = {
    # Entries of connections whose peer vanished would fill the table for five days.
    "nf_conntrack_tcp_timeout_established": (432_000, 86_400),
    # A half-closed connection would lose its translation after one idle minute.
    "nf_conntrack_tcp_timeout_close_wait": (60, 3600),
    # A handshake that went unanswered, as during a network cut, would stay bound to its endpoint
    # for two minutes. A later connection from the same source port would be sent there too, even
    # if the pod is gone by then. A SYN that is resent after this timeout just picks a new endpoint.
    "nf_conntrack_tcp_timeout_syn_sent": (120, 5),
}
"""The kernel's default for each timeout, and the value that replaces it."""


async def prepare(families: Collection[str] = IPV4_ONLY) -> list[str]:
    """Set the sysctls that these IP families need, and return one message for each failure."""
    required = _required(families)
    for sysctl in required:
        if sysctl.module and not (ROOT / sysctl.name).exists():
            await _load(sysctl.module)
    tune_conntrack(ROOT / "net/netfilter", os.cpu_count() or 1)
    problems = (
        _enable_ipv6_forwarding() if sysctl is IPV6_FORWARDING else _set(sysctl)
        for sysctl in required
    )
    return list(filter(None, problems))


def _required(families: Collection[str]) -> list[Sysctl]:
    return [sysctl for sysctl in SYSCTLS if not sysctl.family or sysctl.family in families]


def _enable_ipv6_forwarding() -> str:
    """Enable IPv6 forwarding without losing the routes learned from router advertisements.

    Return why that failed, or "".
    """
    if not host_ipv6.is_enabled():
        return f"{ip_families.IPV6_DISABLED}: {ip_families.HOW_TO_ENABLE_IPV6}"
    if _read(IPV6_FORWARDING.name) == IPV6_FORWARDING.value:
        return ""
    try:
        host_ipv6.keep_router_advertisements()
    except OSError as error:
        return f"IPv6 forwarding stays off, because accept_ra cannot be set to 2: {error}"
    return _set(IPV6_FORWARDING)


def tune_conntrack(directory: Path, cpus: int) -> None:
    """Set conntrack's timeouts and raise its size. `directory` holds netfilter's sysctls.

    A timeout that an administrator has changed is kept. The size belongs to the whole machine, so
    it is raised only from the initial network namespace.
    """
    for name, (default_s, wanted_s) in CONNTRACK_TIMEOUTS_S.items():
        with contextlib.suppress(OSError, ValueError):
            if int((directory / name).read_text()) == default_s:
                (directory / name).write_text(str(wanted_s))
    entries = max(CONNTRACK_ENTRIES_MIN, CONNTRACK_ENTRIES_PER_CPU * cpus)
    entries = min(entries, CONNTRACK_ENTRIES_MAX)
    limit, buckets = directory / "nf_conntrack_max", directory / "nf_conntrack_buckets"
    with contextlib.suppress(OSError, ValueError):
        # Older kernels let any namespace write the limit, but the buckets are writable only in the
        # initial one. A limit of 0 means no limit.
        if buckets.stat().st_mode & stat.S_IWUSR and 0 < int(limit.read_text()) < entries:
            limit.write_text(str(entries))
            if int(buckets.read_text()) < entries // CONNTRACK_ENTRIES_PER_BUCKET:
                buckets.write_text(str(entries // CONNTRACK_ENTRIES_PER_BUCKET))


def mismatches(families: Collection[str] = IPV4_ONLY) -> list[str]:
    """Return one message for each sysctl that differs from what `prepare` sets."""
    return [
        f"{_dotted_name(name)} is not {value}"
        for name, value, *_ in _required(families)
        if _read(name) != value
    ]


def read_values(families: Collection[str], *others: str) -> dict[str, str]:
    """Return the values of the sysctls that this module sets and of `others`, or "" if absent."""
    names = [sysctl.name for sysctl in _required(families)]
    names += [f"net/netfilter/{name}" for name in (*CONNTRACK_TIMEOUTS_S, "nf_conntrack_max")]
    return {name: _read(name) for name in (*names, LOCALHOST, *others)}


def describe(name: str) -> str:
    """Return what an Event calls a sysctl."""
    return f"sysctl {_dotted_name(name)}"


def rp_filter_of(link: str) -> str:
    """Return the name of a link's setting for reverse path filtering."""
    return f"net/ipv4/conf/{link}/rp_filter"


def has_loose_rp_filter(link: str) -> bool:
    """Return whether a link exists and accepts any source to which there is a route."""
    return _read(rp_filter_of(link)) == RP_FILTER_LOOSE


def is_localhost_open() -> bool:
    """Return whether the setting of `open_localhost` is enabled."""
    return _read(LOCALHOST) == "1"


def open_localhost(marker: Path) -> list[str]:
    """Enable NodePorts on localhost, and return any error messages.

    Call this after the rules are applied. The file `marker` records that the proxy changed the
    setting.
    """
    try:
        if (ROOT / LOCALHOST).read_text().strip() == "1":
            return []
        marker.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        marker.touch()
    except OSError as error:
        return [f"node ports do not answer on 127.0.0.1: {error}"]
    problem = _set(Sysctl(LOCALHOST, "1"))
    if problem:
        marker.unlink()
    return [problem] if problem else []


def close_localhost(marker: Path) -> None:
    """Undo `open_localhost`, unless the setting was already enabled before. Raises OSError."""
    if marker.exists():
        (ROOT / LOCALHOST).write_text("0")
        marker.unlink()


def _dotted_name(name: str) -> str:
    return name.replace("/", ".")


def _read(name: str) -> str:
    try:
        # This runs every second for each sysctl, and pathlib would take most of the time.
        with io.FileIO(f"{ROOT}/{name}") as file:
            return file.read(64).decode().strip()
    except OSError:
        return ""


def _set(sysctl: Sysctl) -> str:
    """Set a sysctl, and return why that failed, or ""."""
    name, value, module, _ = sysctl
    path, key = ROOT / name, _dotted_name(name)
    try:
        if path.read_text().strip() != value:
            path.write_text(value)
    except FileNotFoundError:
        return f"{key} is missing: load the kernel module {module} (modprobe {module})"
    except OSError as error:
        return f"{key} cannot be set ({error.strerror}): run sysctl -w {key}={value} as root"
    return ""


async def _load(module: str) -> None:
    with contextlib.suppress(OSError):  # Without modprobe, the missing sysctl is reported later.
        await subprocesses.run(("modprobe", module))
