"""Read containerd's configuration from the verbose response to CRI's Status call.

containerd 1.6 to 2.x return their CRI configuration as JSON. In 2.x the sandbox image and the
snapshotter belong to another plugin and are not shown; `images.image_settings` finds them. Missing
values get containerd's defaults.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

CNI_CONF_DIR = Path("/etc/cni/net.d")
CNI_PLUGINS = Path("/opt/cni/bin")
REQUIRED_CNI_PLUGINS = ("bridge", "host-local", "loopback", "portmap")
"""The plugins of Holdfast's pod network, and `loopback`, which containerd adds to every pod."""


class RuntimeConfig(NamedTuple):
    """The configuration and features of a container runtime."""

    cni_conf_dir: Path = CNI_CONF_DIR
    """Where it looks for the CNI configuration."""
    systemd_cgroup: bool = False
    """Whether it uses the systemd cgroup driver."""
    sandbox_image: str = ""
    """The sandbox image, or "" if that is unknown."""
    selinux: bool = False
    """Whether it applies SELinux labels."""
    strict_groups: bool = False
    """Whether it supports supplementalGroupsPolicy."""
    recursive_readonly: bool = False
    """Whether it supports recursive read-only mounts (containerd 2 and Linux 5.12)."""
    namespaces: Path | None = None
    """Its private directory for network namespace mounts, or None if it uses the host's."""
    cdi: bool = False
    """Whether it supports CDI devices."""
    snapshotter: str = "overlayfs"
    user_namespaces: bool = False
    """Whether it supports user namespaces (containerd 2 and runc 1.2)."""
    state: Path | None = None
    """Its state directory, which need not survive a reboot, or None if that is unknown."""
    plugins: tuple[Path, ...] = (CNI_PLUGINS,)
    """The directories of the CNI plugin binaries."""


def parse(info: Mapping[str, str]) -> RuntimeConfig:
    """Parse the `info` map of a verbose Status response."""
    try:
        config = json.loads(info.get("config", "{}"))
    except ValueError:
        return RuntimeConfig()
    containerd = _nested_object(config, "containerd")
    default = containerd.get("defaultRuntimeName") or "runc"
    options = _nested_object(containerd, "runtimes", default, "options")
    return RuntimeConfig(
        Path(_nested_object(config, "cni").get("confDir") or CNI_CONF_DIR),
        bool(options.get("SystemdCgroup") or config.get("systemdCgroup")),
        str(config.get("sandboxImage") or ""),
        bool(config.get("enableSelinux")),
        namespaces=_namespaces(config),
        cdi=_has_cdi(config),
        plugins=_plugins(_nested_object(config, "cni")),
        state=_state(config),
        snapshotter=str(containerd.get("snapshotter") or RuntimeConfig().snapshotter),
    )


def missing_cni_plugins(setup: RuntimeConfig, exists: Callable[[Path], bool]) -> str:
    """Return a sentence that names the CNI plugins that the runtime will not find, or "".

    A runtime reports its network as ready as soon as it has a configuration, and only notices
    a missing plugin when it starts a pod.
    """
    missing = [
        name
        for name in REQUIRED_CNI_PLUGINS
        if not any(exists(directory / name) for directory in setup.plugins)
    ]
    if not missing:
        return ""
    directories = " or ".join(map(str, setup.plugins))
    names = ", ".join(missing)
    return f"CNI plugins are missing in {directories}, where the runtime looks: {names}"


def _has_cdi(config: object) -> bool:
    """Return whether CDI is on. containerd 1.6 has neither field, and 2.4 dropped the switch."""
    return isinstance(config, dict) and bool(config.get("enableCDI", "cdiSpecDirs" in config))


def _namespaces(config: Any) -> Path | None:
    if not (isinstance(config, dict) and config.get("netnsMountsUnderStateDir")):
        return None
    return Path(config["stateDir"]) / "netns"


def _state(config: Any) -> Path | None:
    """Return containerd's state directory, which is the parent of the CRI plugin's."""
    state_dir = config.get("stateDir") if isinstance(config, dict) else None
    return Path(state_dir).parent if state_dir else None


def _plugins(cni: Mapping[str, Any]) -> tuple[Path, ...]:
    """Return the CNI plugin directories. containerd 2.1 allows several."""
    return tuple(map(Path, cni.get("binDirs") or [cni.get("binDir") or CNI_PLUGINS]))


def _nested_object(tree: Any, *names: str) -> dict[str, Any]:
    """Return the nested JSON object at this path of keys, or {} if there is none."""
    for name in names:
        tree = tree.get(name) if isinstance(tree, dict) else None
    return tree if isinstance(tree, dict) else {}
