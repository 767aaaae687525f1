"""Release the network namespaces and the CNI addresses, links and rules of orphaned sandboxes.

containerd releases them when it removes a sandbox. If the start of a sandbox was abandoned,
however, there may be no sandbox to remove. libcni's cached results show what was set up, and the
plugins are called with DEL as libcni would call them. The agent restores host ports from the same
results.
"""

from __future__ import annotations

import base64
import contextlib
import json
import math
import os
import subprocess
from collections.abc import Container, Iterable, Iterator
from pathlib import Path
from typing import Any

from holdfast.runtime.hostports import NETWORK

RESULTS = Path("/var/lib/cni/results")
"""libcni's CacheDir, where it stores the result for each sandbox."""
PLUGIN_S = 30.0
"""The timeout for one run of a CNI plugin."""


def release_orphans(
    known_ids: Container[str],
    before: float,
    data: Path,
    plugins: Iterable[Path],
    results: Path = RESULTS,
) -> int:
    """Tear down the networks of sandboxes that are not in `known_ids`, and return their number.

    `known_ids` holds sandbox IDs. Cached results newer than `before`, in Unix seconds, are skipped,
    because their pod may be starting. Networks whose IPAM state is not below `data`, the agent's
    data directory, are skipped too, because this agent did not create them. `plugins` lists the
    plugin directories. This blocks, and raises OSError.
    """
    released = 0
    for path in sorted(results.glob("*")):
        cached = _read_result(path, before)
        if cached is None or cached["containerId"] in known_ids:
            continue
        network = _network_of(cached)
        if not any(_is_ours(plugin, data) for plugin in network["plugins"]):
            continue
        succeeded = [
            _run_plugin("DEL", plugin_conf, network, cached, plugins)
            for plugin_conf in reversed(network["plugins"])
        ]
        if not all(succeeded):  # Keep the result for the next attempt.
            continue
        for leftover in results.glob(f"*-{cached['containerId']}-*"):
            leftover.unlink(missing_ok=True)
        released += 1
    return released


def own_results(data: Path, results: Path = RESULTS) -> Iterator[dict[str, Any]]:
    """Yield the cached results whose IPAM state is in `data`. This blocks, and raises OSError."""
    for path in sorted(results.glob(f"{NETWORK}-*")):
        cached = _read_result(path, math.inf)
        if cached and any(_is_ours(plugin, data) for plugin in _network_of(cached)["plugins"]):
            yield cached


def run_portmap(command: str, cached: dict[str, Any], plugins: Iterable[Path]) -> bool:
    """Run the portmap plugin's ADD or DEL for a cached result, and return whether it succeeded.

    Both are idempotent. This blocks, and raises OSError.
    """
    network = _network_of(cached)
    return all(
        _run_plugin(command, plugin, network, cached, plugins)
        for plugin in network["plugins"]
        if plugin["type"] == "portmap"
    )


def _network_of(cached: dict[str, Any]) -> dict[str, Any]:
    return dict(json.loads(base64.b64decode(cached["config"])))


def _read_result(path: Path, before: float) -> dict[str, Any] | None:
    """Return a cached result, or None if it is too recent, incomplete or gone."""
    try:
        if path.stat().st_mtime >= before:
            return None
        cached = json.loads(path.read_bytes())
        return cached if {"containerId", "config", "ifName", "result"} <= cached.keys() else None
    except (ValueError, AttributeError, FileNotFoundError):
        return None


def _is_ours(plugin: dict[str, Any], data: Path) -> bool:
    data_dir = plugin.get("ipam", {}).get("dataDir", "")
    return bool(data_dir) and Path(data_dir).is_relative_to(data)


def _run_plugin(
    command: str,
    plugin: dict[str, Any],
    network: dict[str, Any],
    cached: dict[str, Any],
    plugins: Iterable[Path],
) -> bool:
    """Run a plugin's command, and return whether it succeeded."""
    capabilities = [name for name, enabled in plugin.get("capabilities", {}).items() if enabled]
    capability_args = cached.get("capabilityArgs") or {}
    config = {
        **plugin,
        "name": network["name"],
        "cniVersion": network["cniVersion"],
        "prevResult": cached["result"],
        "runtimeConfig": {
            name: capability_args[name] for name in capabilities if name in capability_args
        },
    }
    netns_paths = [item.get("sandbox", "") for item in cached["result"].get("interfaces", [])]
    netns = next((path for path in netns_paths if path and Path(path).exists()), "")
    variables = {
        "CNI_COMMAND": command,
        "CNI_CONTAINERID": cached["containerId"],
        "CNI_NETNS": netns,
        "CNI_IFNAME": cached["ifName"],
        "CNI_PATH": ":".join(map(str, plugins)),
        "CNI_ARGS": ";".join("=".join(pair) for pair in cached.get("cniArgs") or ()),
    }
    program = next(filter(Path.exists, (directory / plugin["type"] for directory in plugins)), None)
    if program is None:
        return False
    try:
        result = subprocess.run(
            [str(program)],
            input=json.dumps(config).encode(),
            env={**os.environ, **variables},
            capture_output=True,
            timeout=PLUGIN_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return False
    return result.returncode == 0


def find_unused_namespaces(directory: Path, before: float) -> set[Path]:
    """Return the namespaces in containerd's `directory` that no process uses.

    Those created after `before`, in Unix seconds, are skipped, because their pod may be starting.

    If containerd is killed before it records a sandbox, the pod's namespace stays mounted with no
    process in it. A new namespace is kept, because it may belong to a pod that is starting.
    """
    old = {}
    for path in directory.glob("cni-*"):
        with contextlib.suppress(FileNotFoundError):  # Its pod was removed meanwhile.
            if path.stat().st_mtime < before:
                old[path] = _identity(path)
    used = _used_namespaces() if old else set()
    return {path for path, identity in old.items() if identity not in used}


def remove_orphaned_namespaces(
    directory: Path, known_namespaces: Container[Path | None], before: float
) -> int:
    """Remove the unused namespaces that are not in `known_namespaces`, and return their number.

    `known_namespaces` holds the namespaces of the sandboxes that containerd knows, which it removes
    itself. See `find_unused` for `directory` and `before`.
    """
    stale = [
        path for path in find_unused_namespaces(directory, before) if path not in known_namespaces
    ]
    for path in stale:
        # This fails harmlessly if containerd died between creating the file and mounting it.
        subprocess.run(["umount", str(path)], capture_output=True, check=False)
        path.unlink(missing_ok=True)
    return len(stale)


def _used_namespaces() -> set[tuple[int, int]]:
    in_use = set()
    for process in Path("/proc").glob("[0-9]*"):
        # The process has exited, or it has more privileges than the agent and so is not in a pod.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            in_use.add(_identity(process / "ns/net"))
    return in_use


def _identity(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_dev, status.st_ino
