"""The functions and members that only the first release, 0.1.0, had.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from __future__ import annotations

import shutil
from collections import Counter
from pathlib import Path

from holdfast.api import protowire
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import owners, requests

OWN_CONDITIONS = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady")
_RESERVED_MEMORY_KIB = 256 << 10
_DISK_FREE_BYTES_MIN = 256 << 20
_DISK_FREE_SHARE_MIN = 0.02

delete_grace_s = property(lambda flags: flags.options.grace_s)
delete_cascade = property(lambda flags: flags.options.propagation.lower())
disk_pressure = property(lambda health: health.problems.get("DiskPressure", ""))


def limits_of(pod: core.Pod) -> dict[str, int]:
    """Return the sum of the limits of a pod's regular containers."""
    total: Counter[str] = Counter()
    for container in pod.spec.containers:
        total.update(requests.amounts(container.resources.limits))
    return dict(total)


async def until_gone(client: Client, resource: str, name: str, namespace: str, uid: str) -> None:
    """Wait until an object is deleted, or has a UID other than a non-empty `uid`."""
    from holdfast.cli import waits

    async for message in waits.watch_object(client, resource, name, namespace):
        if message is None or (uid and message.metadata.uid != uid):
            return


def is_replaced(pod: core.Pod) -> bool:
    """Return whether a pod has a controller other than a StatefulSet."""
    owner = owners.controller_of(pod.metadata)
    return owner is not None and owner.kind != "StatefulSet"


def first_field_bytes(data: bytes) -> int:
    """Return the size of a serialized object's metadata, including its tag and length."""
    length, offset = protowire.read_varint(data, 1)
    return offset + length


def allocatable(whole: dict[str, str]) -> dict[str, str]:
    """Return a node's capacity, whose memory is in Ki, less the reserved memory."""
    memory_kib = max(0, int(whole["memory"].removesuffix("Ki")) - _RESERVED_MEMORY_KIB)
    return {**whole, "memory": f"{memory_kib}Ki"}


def disk_trouble(data: Path) -> str:
    """Return a message if a directory's file system is nearly full, or else ""."""
    total, _, free = shutil.disk_usage(data)
    if free >= min(_DISK_FREE_BYTES_MIN, int(total * _DISK_FREE_SHARE_MIN)):
        return ""
    return f"disk of {data} is full: {free >> 20} MiB of {total >> 20} MiB are free"
