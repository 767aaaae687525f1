"""What differs between container runtimes, although CRI does not report it.

Code outside this package takes names and paths from here, and never names a runtime itself.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RuntimeTraits:
    """The conventions of one runtime."""

    name: str
    """Its name in CRI's Version reply, which is also the scheme of a `containerID`."""
    unit: str
    """Its systemd service."""
    scope_prefix: str
    """What precedes a container's ID in the name of its cgroup, with the systemd driver."""
    cgroup_prefix: str = ""
    """The same with the cgroupfs driver."""
    monitor_prefixes: tuple[str, ...] = ()
    """The prefixes of the cgroups in a pod that hold the runtime's own processes."""
    has_sandbox_process: bool = True
    """Whether every sandbox has a pause process."""
    mounts_images: bool = False
    """Whether image volumes are passed to it as CRI mounts, instead of mounted by the agent."""
    plugins_setting: str = "the plugin directory in the runtime's configuration"
    """Where you tell it the directory of the CNI plugins."""

    def cgroup_name(self, runtime_id: str, *, systemd: bool) -> str:
        """Return the name of the cgroup of a container or sandbox."""
        if systemd:
            return f"{self.scope_prefix}{runtime_id}.scope"
        return self.cgroup_prefix + runtime_id

    def id_of_cgroup(self, name: str) -> str:
        """Return the container or sandbox that a cgroupfs cgroup is named after, or ""."""
        if name.startswith(self.monitor_prefixes) or not name.startswith(self.cgroup_prefix):
            return ""
        return name.removeprefix(self.cgroup_prefix)


DEFAULT = RuntimeTraits(
    "containerd",
    "containerd",
    "cri-containerd-",
    plugins_setting="bin_dirs (before containerd 2.1, bin_dir) in its config.toml",
)
"""The runtime that Holdfast installs, and that the hollow runtime simulates."""
CRI_O = RuntimeTraits(
    "cri-o",
    "crio",
    "crio-",
    cgroup_prefix="crio-",
    monitor_prefixes=("crio-conmon-",),
    has_sandbox_process=False,
    mounts_images=True,
    plugins_setting="plugin_dirs in /etc/crio/crio.conf.d",
)
KNOWN = (DEFAULT, CRI_O)
_BY_NAME = {"hollow": DEFAULT, **{known.name: known for known in KNOWN}}

CDI_REQUIREMENT = "containerd 2, containerd 1.7 with enable_cdi set, or CRI-O"
USER_NAMESPACES_REQUIREMENT = "containerd 2.0 and runc 1.2, or CRI-O with runc 1.2 or crun 1.9"
PROCESS_START_FAILURE = "failed to start containerd task"
"""Occurs in the message of a container whose start failed after its process was created."""


def named(name: str) -> RuntimeTraits:
    """Return the traits of a runtime. An unknown one gets the most common conventions."""
    return _BY_NAME.get(name) or RuntimeTraits(name, name, f"{name}-")


def guess(socket: str) -> RuntimeTraits:
    """Return the runtime that a socket's name suggests, for advice while it does not answer."""
    return next((known for known in KNOWN if socket.endswith(f"/{known.unit}.sock")), DEFAULT)
