"""The node agent's tunable settings, which `node.main` derives from the flags."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from holdfast.node.eviction.thresholds import EvictionSettings
from holdfast.node.images.gc_policy import ImageGcPolicy
from holdfast.node.machine.backoff import CRASH_FIRST_S, CRASH_MAX_S
from holdfast.node.specs.reservations import MachineRoles


class AgentSettings(NamedTuple):
    """The node agent's tunable settings."""

    image_gc: ImageGcPolicy = ImageGcPolicy()
    """The thresholds for image garbage collection."""
    eviction: EvictionSettings = EvictionSettings(())
    """The eviction thresholds. By default no pod is evicted."""
    crash_max_s: float = CRASH_MAX_S
    """The longest CrashLoopBackOff delay."""
    crash_first_s: float = CRASH_FIRST_S
    """The first CrashLoopBackOff delay."""
    plugin_directories: tuple[Path, ...] = ()
    """Where device plugins can register, in addition to the directory that pods mount as
    /var/lib/kubelet/device-plugins."""
    usage_history: bool = True
    """Whether to keep the last day's resource usage."""
    pod_max_pids: int = 0
    """The most processes and threads of a pod, or 0 for the default."""
    allocatable_for: Callable[[MachineRoles], str] | None = None
    """Returns the allocatable memory for the machine's roles. It is None if a flag fixes that."""
