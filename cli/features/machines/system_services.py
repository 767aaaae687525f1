"""Prepare the distribution's containerd and HAProxy for a node, as the Ansible roles do."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path

from holdfast.api import atomic_files
from holdfast.api.atomic_files import Durability
from holdfast.api.errors import Reason, tolerating
from holdfast.cli.features.machines import cni_plugins, systemd

CONTAINERD_UNIT = "containerd.service"
_CONTAINERD_CONFIG = Path("/etc/containerd/config.toml")
_HAPROXY_CONFIG = Path("/etc/haproxy/haproxy.cfg")
_CAP_SYS_RESOURCE = 24
_RESTRICTION = "restrict_oom_score_adj = true"


def prepare_containerd() -> None:
    """Start containerd, able to run pods. A restart does not affect its containers."""
    for link in cni_plugins.missing(
        cni_plugins.directories(systemd.run("containerd", "config", "dump"))
    ):
        cni_plugins.create(link)
    if not _may_lower_oom_scores():
        config = _CONTAINERD_CONFIG.read_text() if _CONTAINERD_CONFIG.exists() else ""
        if (restricted := with_oom_restriction(config)) != config:
            # Stopping it first means that an interruption never leaves it with the old settings.
            systemd.systemctl("stop", CONTAINERD_UNIT)
            _CONTAINERD_CONFIG.parent.mkdir(exist_ok=True)
            atomic_files.write(_CONTAINERD_CONFIG, restricted.encode(), Durability.NEW, 0o644)
    systemd.start(CONTAINERD_UNIT)


def with_oom_restriction(config: str) -> str:
    """Return containerd's configuration for a machine that is itself a container."""
    for pattern, replacement in (
        (r"^([ \t]*)restrict_oom_score_adj\b.*", rf"\1{_RESTRICTION}"),
        (r"""^[^#\n]*\.(grpc\.v1\.cri|cri\.v1\.runtime)["']\]$""", rf"\g<0>\n{_RESTRICTION}"),
    ):
        changed, count = re.subn(pattern, replacement, config, count=1, flags=re.MULTILINE)
        if count:
            return changed
    return f'{config or "version = 2"}\n[plugins."io.containerd.grpc.v1.cri"]\n{_RESTRICTION}\n'


def _may_lower_oom_scores() -> bool:
    mask = Path("/proc/self/status").read_text().partition("CapEff:")[2].split()[0]
    return bool(int(mask, 16) >> _CAP_SYS_RESOURCE & 1)


def disable_idle_haproxy() -> None:
    """Disable the service that HAProxy's package starts, unless someone has configured it."""
    if not _HAPROXY_CONFIG.exists():
        return
    with tolerating(Reason.INTERNAL):  # This HAProxy is not the distribution's.
        listed = systemd.run("dpkg-query", "--show", "--showformat=${Conffiles}", "haproxy")
        digests = dict(line.split()[:2] for line in listed.strip().splitlines())
        overrides = systemd.systemctl("show", "--property=DropInPaths", "--value", "haproxy")
        if digests and not overrides.strip() and all(map(_is_unchanged, digests, digests.values())):
            systemd.systemctl("disable", "--now", "haproxy.service")


def _is_unchanged(file: str, digest: str) -> bool:
    content = Path(file).read_bytes() if Path(file).exists() else b""
    return hashlib.md5(content, usedforsecurity=False).hexdigest() == digest
