"""Tests that pods which share a cached validation are stored as if each were validated alone."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from tests.support.registry import pod, registry_lab


def _pod(name: str, value: str = "1", argument: str = "-v") -> core.Pod:
    new_pod = pod(name)
    container = new_pod.spec.containers[0]
    container.command.append("/bin/run")
    container.args.append(argument)
    container.env.add(name="PLAIN", value=value)
    container.env.add(name="EMPTY")
    container.env.add(name="IP").valueFrom.fieldRef.fieldPath = "status.podIP"
    new_pod.spec.initContainers.add(name="first", image="i:1", args=[argument, argument])
    return new_pod


async def _stored_bytes(path: Path, *pods: core.Pod) -> bytes:
    """Create the pods in order, and return the serialized spec and status of the last one."""
    async with registry_lab(path) as cluster:
        for message in pods:
            entry = await cluster.create("pods", message)
    pair = core.Pod(spec=entry.message.spec, status=entry.message.status)
    return pair.SerializeToString(deterministic=True)


@pytest.mark.parametrize(
    "second",
    [
        _pod("b"),
        _pod("b", value="2"),
        _pod("b", argument="--other"),
        _pod("b", value=""),
        _pod("b", value="x", argument=""),
    ],
)
async def test_cache_hit_stores_the_same_pod_as_a_cache_miss(
    tmp_path: Path, second: core.Pod
) -> None:
    baseline = await _stored_bytes(tmp_path / "alone", second)
    assert await _stored_bytes(tmp_path / "after", _pod("a"), second) == baseline
    assert (
        await _stored_bytes(tmp_path / "twice", _pod("a"), _pod("c", value="3"), second) == baseline
    )


async def test_fields_that_validation_reads_are_still_validated(tmp_path: Path) -> None:
    broken = _pod("b", value="2")
    broken.spec.containers[0].env[2].value = "both"
    async with registry_lab(tmp_path) as cluster:
        await cluster.create("pods", _pod("a"))
        with pytest.raises(ApiError) as refused:
            await cluster.create("pods", broken)
    assert refused.value.reason is Reason.INVALID
    assert refused.value.causes[0].field == "spec.containers[0].env[2].valueFrom"
