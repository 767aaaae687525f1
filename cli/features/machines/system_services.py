"""Prepare the machine's containerd and HAProxy for a node. Docker may use the same containerd."""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
import tomllib
from pathlib import Path

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.cli.features.machines import cni_plugins, systemd
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

CONTAINERD_UNIT = "containerd.service"
_CONTAINERD_CONFIG = Path("/etc/containerd/config.toml")
_RESTART_PENDING = Path("/run/holdfast-containerd-restart")
"""It exists from before a change of the configuration until containerd has read the change."""
_HAPROXY_CONFIG = Path("/etc/haproxy/haproxy.cfg")
_CAP_SYS_RESOURCE = 24
_RESTRICTION = "restrict_oom_score_adj"
_CRI, _CRI_RUNTIME = "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.runtime"
_CRI_PLUGINS = ("cri", _CRI, _CRI_RUNTIME, "io.containerd.cri.v1.images")
_RUNTIME_TABLES = {1: ("cri", _CRI_RUNTIME), 2: (_CRI,)}
"""The plugins that take CRI's runtime settings, in the old versions of the configuration.

In a file of version 1, containerd 1 reads only the first table, and containerd 2 only the second.
"""
_DISABLED_PLUGINS = re.compile(
    r"""^[ \t]*["']?disabled_plugins["']?[ \t]*=[ \t]*\[(?:[^]#]|#.*\n)*\]""", re.MULTILINE
)


def prepare_containerd() -> None:
    """Start containerd, able to run pods. It restarts only if its configuration has to change."""
    config = _read_config()
    if (wanted := _wanted_config(config)) != config:
        file = _CONTAINERD_CONFIG.resolve()
        mode = file.stat().st_mode & 0o777 if file.exists() else 0o644
        file.parent.mkdir(exist_ok=True)
        _RESTART_PENDING.touch()
        atomic_files.write(file, wanted.encode(), Durability.NEW, mode)
    cni_plugins.apply(_link_changes())  # The dump leaves out CRI's settings while CRI is disabled.
    if _RESTART_PENDING.exists():
        restart_containerd()
        _RESTART_PENDING.unlink()
    systemd.start(CONTAINERD_UNIT)


def is_containerd_prepared() -> bool:
    """Return whether `prepare_containerd` has nothing to do. It changes nothing."""
    if systemd.state(CONTAINERD_UNIT) != "active" or _RESTART_PENDING.exists():
        return False
    config = _read_config()
    return _wanted_config(config) == config and not any(_link_changes())


def restart_containerd() -> None:
    """Restart containerd alone, which affects no container.

    Some units of Docker require containerd's, so a plain restart would stop Docker's containers.
    """
    systemd.systemctl("restart", "--job-mode=ignore-requirements", CONTAINERD_UNIT)


def will_enable_cri() -> bool:
    """Return whether CRI may be off for a reason that `prepare_containerd` removes."""
    with contextlib.suppress(OSError, ValueError):
        config = _read_config()
        return with_cri(config) != config or _RESTART_PENDING.exists()
    return False


def with_cri(config: str) -> str:
    """Return containerd's configuration without CRI among the disabled plugins.

    Docker's package containerd.io disables it. Raises ValueError.
    """
    disabled = tomllib.loads(config).get("disabled_plugins", [])
    others = [plugin for plugin in disabled if plugin not in _CRI_PLUGINS]
    if others == disabled:
        return config
    lines = ["# Holdfast needs CRI, so disabled_plugins must not list it."]
    lines += [f"disabled_plugins = {json.dumps(others)}"] if others else []
    return _DISABLED_PLUGINS.sub(lambda _: "\n".join(lines), config, count=1)


def with_oom_restriction(config: str) -> str:
    """Return containerd's configuration for a machine that is a container. Raises ValueError."""
    if not tomllib.loads(config):
        config = f"version = 2\n{config}"
    for plugin in _RUNTIME_TABLES.get(tomllib.loads(config).get("version", 1), (_CRI_RUNTIME,)):
        config = _with_restriction_in(plugin, config)
    return config


def _with_restriction_in(plugin: str, config: str) -> str:
    def value_in(text: str) -> object:
        return tomllib.loads(text).get("plugins", {}).get(plugin, {}).get(_RESTRICTION)

    if value := value_in(config):
        return config
    table = rf"""^[ \t]*\[plugins\.["']?{re.escape(plugin)}["']?\].*"""
    if header := re.search(table, config, re.MULTILINE):
        start, rest = config[: header.end()], config[header.end() :]
    else:
        start, rest = f'{config}\n[plugins."{plugin}"]', "\n"
    if value is not None:
        rest = re.sub(rf"\n[ \t]*{_RESTRICTION}\b.*", "", rest, count=1)
    with contextlib.suppress(tomllib.TOMLDecodeError):
        if value_in(changed := f"{start}\n{_RESTRICTION} = true{rest}"):
            return changed
    raise ValueError(f'set {_RESTRICTION} of the plugin "{plugin}" to true')


def _read_config() -> str:
    return _CONTAINERD_CONFIG.read_text() if _CONTAINERD_CONFIG.exists() else ""


def _wanted_config(config: str) -> str:
    try:
        enabled = with_cri(config)
        return enabled if _may_lower_oom_scores() else with_oom_restriction(enabled)
    except ValueError as error:
        raise ApiError(Reason.CONFLICT, f"{_CONTAINERD_CONFIG}: {error}") from None


def _link_changes() -> cni_plugins.LinkChanges:
    try:
        dump = systemd.run("containerd", "config", "dump")
    except ApiError:
        if _CONTAINERD_CONFIG.exists():
            raise
        dump = systemd.run("containerd", "config", "default")  # Some versions need the file.
    try:
        return cni_plugins.plan(dump)
    except ValueError as error:
        message = f"the output of `containerd config dump` is not TOML: {error}"
        raise ApiError(Reason.INTERNAL, message) from None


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
