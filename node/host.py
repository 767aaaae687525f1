"""Inspect the host through /proc, /etc and the kernel: capacity, system info, address and DNS."""

from __future__ import annotations

import os
import platform
import re
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path

from holdfast.api.objects.storage import fencing
from holdfast.node.admission import NodeFeatures
from holdfast.node.extensions import node_hooks
from holdfast.node.nodestatus import NodeDescription, NodeTaint
from holdfast.node.specs import node_allocatable
from holdfast.node.specs.pod_dns import ClusterDns, host_dns
from holdfast.runtime.interface import RuntimeCondition, RuntimeVersion
from holdfast.runtime.runtime_config import RuntimeConfig
from holdfast.system.network import host_addresses

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
RESOLV_CONFS = (Path("/etc/resolv.conf"), Path("/run/systemd/resolve/resolv.conf"))
"""The second file lists systemd-resolved's upstream servers. The first often has only its stub."""
SYSTEMD_S = 1.0
"""The timeout for asking systemd whether the host is shutting down."""


def memory_bytes() -> int:
    """Return the host's physical memory."""
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def capacity(max_pods: int, data: Path) -> dict[str, str]:
    """Return the host's capacity as quantity strings. `data` is the agent's data directory."""
    return {
        "cpu": str(os.cpu_count() or 1),
        "memory": f"{memory_bytes() >> 10}Ki",
        "ephemeral-storage": f"{shutil.disk_usage(data).total >> 10}Ki",
        "pods": str(max_pods),
        **{
            node_allocatable.page_name(size): str(size * count)
            for size, count in huge_pages().items()
        },
    }


def huge_pages() -> dict[int, int]:
    """Return the number of preallocated huge pages for every page size (in bytes) of the kernel."""
    pages = {}
    for path in Path("/sys/kernel/mm/hugepages").glob("hugepages-*kB"):
        size = int(path.name.removeprefix("hugepages-").removesuffix("kB")) << 10
        pages[size] = int(_read_or_empty(path / "nr_hugepages") or 0)
    return pages


def node_info(
    name: str,
    address: str,
    sizes: tuple[dict[str, str], dict[str, str]],
    labels: dict[str, str],
    taints: tuple[NodeTaint, ...],
    runtime: RuntimeVersion,
    agent_version: str,
) -> NodeDescription:
    """Describe this host for its Node object.

    `sizes` is the pair (capacity, allocatable), each a map from resource to quantity.
    """
    uname = platform.uname()
    return NodeDescription(
        name=name,
        internal_ip=address,
        capacity=sizes[0],
        allocatable=sizes[1],
        labels=labels,
        taints=taints,
        architecture=_ARCHITECTURES.get(uname.machine, uname.machine),
        kernel_version=uname.release,
        os_image=_os_release(),
        machine_id=_read_or_empty(Path("/etc/machine-id")),
        boot_id=boot_id(),
        runtime_version=f"{runtime.name}://{runtime.version}",
        agent_version=agent_version,
        features=(fencing.FEATURE, *node_hooks().declared_features),
    )


def detect_features(runtime: RuntimeConfig) -> NodeFeatures:
    """Detect which pod features the host and its runtime support."""
    version = re.match(r"(\d+)\.(\d+)", platform.release())
    apparmor = Path("/sys/kernel/security/apparmor").is_dir()
    return NodeFeatures(
        kernel=(int(version[1]), int(version[2])) if version else (0, 0),
        apparmor=apparmor
        and _read_or_empty(Path("/sys/module/apparmor/parameters/enabled")) == "Y",
        selinux=runtime.selinux and Path("/sys/fs/selinux/enforce").exists(),
        strict_groups=runtime.strict_groups,
    )


def is_shutting_down() -> bool:
    """Return whether systemd reports that the host is shutting down or rebooting."""
    command = ["systemctl", "is-system-running"]  # It exits non-zero in every state but "running".
    try:
        result = subprocess.run(command, capture_output=True, timeout=SYSTEMD_S, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return False
    return result.stdout.strip() == b"stopping"


def boot_id() -> str:
    """Return the kernel's boot ID, which changes with every boot. Raises OSError."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def _read_or_empty(path: Path) -> str:
    """Return a file's stripped contents, or "" if it cannot be read."""
    try:
        return path.read_text("utf-8").strip()
    except OSError:
        return ""


def _os_release() -> str:
    for line in _read_or_empty(Path("/etc/os-release")).splitlines():
        if line.startswith("PRETTY_NAME="):
            return line.partition("=")[2].strip('"')
    return "Linux"


def address() -> str:
    """Return the source address of the default route, or loopback without one.

    No packet is sent.
    """
    return host_addresses.source_address() or "127.0.0.1"


def read_dns_settings(servers: tuple[str, ...], domain: str) -> ClusterDns:
    """Return the DNS settings of the cluster together with those of the host.

    `servers` are the cluster's DNS servers, and `domain` is the cluster domain.
    """
    return ClusterDns(servers, domain, host_dns([*map(_read_or_empty, RESOLV_CONFS)], servers))


def not_ready_message(conditions: Iterable[RuntimeCondition]) -> str:
    """Return the kubelet's message for why the runtime cannot start pods, or "" if it can."""
    by_type = {runtime_condition.type: runtime_condition for runtime_condition in conditions}
    messages = []
    for condition_type, component in (
        ("RuntimeReady", "runtime"),
        ("NetworkReady", "runtime network"),
    ):
        condition = by_type.get(
            condition_type,
            RuntimeCondition(condition_type, False, "", "the runtime reported nothing"),
        )
        if not condition.ok:
            messages.append(f"container {component} not ready: {condition}")
    return f"[{', '.join(messages)}]" if len(messages) > 1 else "".join(messages)
