"""Pods whose containers hold a file lock, which detects a container that runs twice at once."""

from __future__ import annotations

import asyncio
import random
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.runtime import containerd
from holdfast.runtime.images import archive
from tests.integration.node.harness import ScenarioCluster, container, pod
from tests.support.busybox import static_busybox

IMAGE = "localhost/holding:1"
_APPLETS = ("sh", "sleep", "echo", "true")
_LOCK_TAKEN_EXIT_CODE = 99
"""The exit code of a container that finds its lock already taken."""


async def install(world: ScenarioCluster) -> None:
    """Import the image and create the directory for the locks."""
    _locks(world).mkdir()
    path = world.directory / "holding.tar"
    await asyncio.to_thread(_write_image, path)
    await containerd.import_image(world.socket, path)


def _write_image(path: Path) -> None:
    """Write the image. busybox has no flock, so it includes the host's, with its libraries."""
    busybox, flock = static_busybox(), Path("/usr/bin/flock")
    stdout = subprocess.run(["ldd", flock], capture_output=True, text=True, check=True).stdout
    files = [flock, *map(Path, re.findall(r"(/\S+) \(0x", stdout))]
    entries = [
        archive.LayerEntry("bin/busybox", busybox.read_bytes(), 0o755),
        *(archive.LayerEntry(f"bin/{applet}", link="busybox") for applet in _APPLETS),
        *(archive.LayerEntry(str(file).lstrip("/"), file.read_bytes(), 0o755) for file in files),
    ]
    config = archive.ImageConfig(["sh"], {"PATH": "/bin:/usr/bin"})
    path.write_bytes(archive.build(IMAGE, entries, config))


def _locks(world: ScenarioCluster) -> Path:
    return world.directory / "locks"


def duplicates(world: ScenarioCluster) -> list[str]:
    """Return the "POD.CONTAINER" name of each container that started while a duplicate ran."""
    file = _locks(world) / "doubles"
    return file.read_text().splitlines() if file.exists() else []


def locking_container(name: str, work: str, pod_name: str, **fields: Any) -> dict[str, Any]:
    """Return a container that runs the shell command `work` while it holds its lock.

    The kernel releases the lock when the container's last process exits.
    """
    lock = f"{pod_name}.{name}"
    script = (
        f"exec 9>>/locks/{lock}; flock -n 9 || "
        f"{{ echo {lock} >>/locks/doubles; exit {_LOCK_TAKEN_EXIT_CODE}; }};{work}"
    )
    mounts = [{"name": "locks", "mountPath": "/locks"}, {"name": "memory", "mountPath": "/memory"}]
    return {**container(name, script, volumeMounts=mounts, **fields), "image": IMAGE}


_FOR_EVER = "trap 'exit 0' TERM; while :; do sleep 1000 & wait; done"


def lasting(world: ScenarioCluster, name: str, _: random.Random) -> dict[str, Any]:
    """Return a pod that runs until it is deleted."""
    return _pod(world, name, locking_container("main", _FOR_EVER, name))


def lasts(current: core.Pod) -> bool:
    """Return whether the pod's first container runs forever."""
    return current.spec.containers[0].command[-1].endswith(_FOR_EVER)


def several(world: ScenarioCluster, name: str, rng: random.Random) -> dict[str, Any]:
    """Return a pod with an init container, two other containers and a hostPort."""
    ports = [{"containerPort": 80, "hostPort": 20_000 + rng.randrange(10_000)}]
    containers = (
        locking_container("main", _FOR_EVER, name, ports=ports),
        locking_container("second", _FOR_EVER, name),
    )
    return _pod(
        world, name, *containers, initContainers=[locking_container("first", "sleep 0.1", name)]
    )


def crashing(world: ScenarioCluster, name: str, rng: random.Random) -> dict[str, Any]:
    """Return a pod whose container keeps failing and restarting."""
    return _pod(world, name, locking_container("main", f"sleep {rng.random()}; exit 3", name))


def ending(world: ScenarioCluster, name: str, rng: random.Random) -> dict[str, Any]:
    """Return a pod that runs to completion."""
    return _pod(
        world, name, locking_container("main", f"sleep {rng.random()}", name), restartPolicy="Never"
    )


def _pod(
    world: ScenarioCluster, name: str, *containers: dict[str, Any], **spec: Any
) -> dict[str, Any]:
    volumes = [
        {"name": "locks", "hostPath": {"path": str(_locks(world))}},
        {"name": "memory", "emptyDir": {"medium": "Memory"}},
    ]
    return pod(name, *containers, volumes=volumes, **spec)


Shape = Callable[[ScenarioCluster, str, random.Random], dict[str, Any]]
"""A function that builds one type of pod manifest, given the cluster and the pod's name."""
SHAPES: tuple[Shape, ...] = (lasting, lasting, several, crashing, ending)
"""The pod builders to choose from at random. `lasting` is listed twice to double its share."""
