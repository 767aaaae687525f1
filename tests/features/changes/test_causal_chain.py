"""Test which changes `why` blames for a failing pod, and above all which it does not."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from holdfast.api.identity import for_controller
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.features.changes.health import add_chain
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from tests.features.changes.histories import config_map, deployment, recording
from tests.support.diagnosis import set_status, why
from tests.support.world import World

SYSTEM = for_controller("test")
IMAGE = "dev changed containers[main].image of Deployment web from app:1 to app:2"
MODE = "dev changed data.MODE of ConfigMap settings from a to b"
FILE = "dev changed data.file of ConfigMap files from a to b"
ROLLOUT = "a rollout of Deployment web began"
CREATION = "pod web was created"
EDITS = {
    "image": deployment("app:2"),
    "label": deployment(labels={"team": "a"}),
    "mode": config_map("settings", MODE="b", OTHER="a"),
    "unread-key": config_map("settings", MODE="a", OTHER="b"),
    "file": config_map("files", file="b"),
    "unused": config_map("unused", MODE="b"),
}


def timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


async def chain_after(story: str, permits=permit_all) -> list[str]:
    """Play the words of a story: edits, pauses in seconds, and what happens to the pods."""
    world = await World().boot()
    async with recording(world) as history:
        await history.put(config_map("settings", MODE="a", OTHER="a"))
        await history.put(config_map("files", file="a"))
        await history.put(config_map("unused", MODE="a"))
        web = await history.put(deployment())
        owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "controller": True}
        owners = [{**owner, "uid": web.message.metadata.uid}]
        for word in story.split():
            world.now += int(word) if word.isdecimal() else 2
            if word in EDITS:
                await history.put(EDITS[word])
            elif not word.isdecimal():
                await play_pod(history, word, owners)
        await history.recorder.flush()
    trouble = wire.Trouble(pods=["web"], count=1, sentences=["its readiness probe fails"])
    reply = wire.WhyReply(troubles=[trouble])
    subject = world.cache.get(*web.key)
    await add_chain(DiagnosisContext(world.cache, world.now, permits), subject, reply)
    return [step.text for step in reply.chain]


async def play_pod(history, event: str, owners: list[dict]) -> None:
    """Start the pod, make it unready or crash it, or start a ready sibling."""
    world, name = history.world, "sibling" if event == "sibling" else "web"
    spec = {**deployment()["spec"]["template"]["spec"], "nodeName": "node"}
    metadata = {"name": name, "ownerReferences": owners}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    entry = world.cache.get("pods", "default", name) or await history.put(pod, SYSTEM)
    started, now = timestamp(entry.message.metadata.creationTimestamp.seconds), timestamp(world.now)
    container = {"name": "main", "state": {"running": {"startedAt": started}}}
    if event == "crash":
        run = {"exitCode": 1, "startedAt": started, "finishedAt": now}
        container = {"name": "main", "state": {"terminated": run}}
    ready = {"type": "Ready", "status": str(event == "sibling"), "lastTransitionTime": now}
    status = {"phase": "Running", "conditions": [ready], "containerStatuses": [container]}
    await history.put({**pod, "status": status}, SYSTEM, "status")


@pytest.mark.parametrize(
    ("story", "expected"),
    [
        ("image start", [IMAGE, ROLLOUT]),
        ("image start crash", [IMAGE, ROLLOUT]),
        ("mode image start", [MODE, IMAGE, ROLLOUT]),
        ("mode 600 image start", [IMAGE, ROLLOUT]),
        ("mode 600 start", [MODE, CREATION]),
        ("sibling mode start", [MODE, CREATION]),
        ("start 1000 file 60 unready", [FILE]),
        ("start", []),
        ("label unread-key unused start", []),
        ("start image mode file", []),
        ("image 600 start", []),
        ("mode 4000 start", []),
        ("image mode sibling start", []),
        ("image start 1000 unready", []),
        ("image start 1000 crash", []),
        ("start 1000 mode unready", []),
        ("start 1000 unready file", []),
    ],
)
async def test_suspects(story, expected):
    assert await chain_after(story) == expected


async def test_changes_that_the_caller_may_not_read_are_left_out():
    chain = await chain_after("mode image start", lambda _, resource, *__: resource != "configmaps")
    assert chain == [IMAGE, ROLLOUT]


async def test_reasons_and_origins_select_the_quota_and_the_setting():
    world = await World().boot()
    async with recording(world) as history:
        await history.put(deployment())
        for name in ("small", "pods"):
            quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": name}}
            await history.put({**quota, "spec": {"hard": {"pods": "0"}}})
        paused = deployment()
        paused["spec"]["paused"] = True
        await history.put(paused)
        await history.recorder.flush()
    assert "changed spec.paused of Deployment web" in await why(world, "deployments.apps", "web")
    rejection = {
        "type": "ReplicaFailure",
        "status": "True",
        "message": "exceeded quota: small, requested: pods=1",
        "lastTransitionTime": timestamp(world.now),
    }
    await set_status(world, "deployments.apps", "web", {"conditions": [rejection]})
    output = await why(world, "deployments.apps", "web")
    assert "created ResourceQuota small" in output and "ResourceQuota pods" not in output
