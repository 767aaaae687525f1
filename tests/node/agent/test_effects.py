"""Test the comparison of a node's cgroups and programs with the record. See also test_orphans."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.node_network import DIVERGED
from holdfast.node.agent.effects import HEAL_AFTER, REPORT_AFTER, EffectCallbacks, EffectChecker
from holdfast.system.files import mount_table
from holdfast.system.files.mount_table import MountEntry
from tests.node.agent.cgroups import ID, occupy
from tests.node.agent.harness import AgentHarness, pod, running


class CheckedNode:
    """An agent's checker, and the record that the test gives it."""

    def __init__(self, stage: AgentHarness) -> None:
        self.recorded: list[core.Pod] | None = []
        self.problems: list[str] = []
        self.stopped: list[str] = []
        callbacks = EffectCallbacks(
            lambda: self.recorded,
            lambda: self.problems,
            stage.pleg.request_relist,
            lambda machine: self.stopped.append(machine.uid),
            stage.writer.record,
            lambda: None,
        )
        self.checker = EffectChecker(stage.tools, stage.pods.machines, callbacks)

    async def compare(self, times: int = REPORT_AFTER) -> str | None:
        """Return the message of the condition, which is None if the Node would have none."""
        for _ in range(times):
            await self.checker.compare()
        return self.checker.conditions.get(DIVERGED)


async def start_pod(stage: AgentHarness, tmp_path: Path) -> tuple[CheckedNode, Path]:
    """Return a node with a running pod, and the file that lists its container's process."""
    stage.pods.upsert(manifest := pod())
    await stage.until(running(stage), "running")
    node, (container_id,) = CheckedNode(stage), stage.hollow.containers
    node.recorded = [core.Pod(metadata=manifest.metadata, status=stage.status())]
    return node, occupy(tmp_path / "cgroup/pids/h/poduid-1" / container_id)


async def test_extra_processes_are_stopped_and_reported_if_they_stay(tmp_path: Path) -> None:
    async with AgentHarness(tmp_path) as stage:
        node, _ = await start_pod(stage, tmp_path)
        assert await node.compare() is None
        extra = occupy(tmp_path / "cgroup/pids/h/poduid-1" / ID)
        assert (await node.compare(HEAL_AFTER), node.stopped) == (None, ["uid-1"])
        assert "default/web has processes" in await node.compare()
        extra.unlink()
        assert await node.compare(1) == ""


async def test_a_container_without_its_process_is_reported(tmp_path: Path) -> None:
    async with AgentHarness(tmp_path) as stage:
        node, process = await start_pod(stage, tmp_path)
        content = process.read_text()
        process.unlink()
        assert await node.compare() is None, "a sandboxed runtime shows no process"
        process.write_text(content)
        await node.compare(1)
        process.unlink()
        assert "is shown as running, but has ended" in await node.compare()


async def test_processes_of_an_unknown_pod_are_only_reported(tmp_path: Path) -> None:
    async with AgentHarness(tmp_path) as stage:
        node = CheckedNode(stage)
        occupy(tmp_path / "cgroup/pids/h/podother" / ID)
        assert "that the cluster does not have" in await node.compare()
        assert not node.stopped


async def test_an_outage_of_the_control_plane_is_no_difference(tmp_path: Path) -> None:
    async with AgentHarness(tmp_path) as stage:
        node = CheckedNode(stage)
        node.problems, node.recorded = ["its netproxy cannot read"], None
        assert await node.compare() is None
        node.recorded = []
        assert await node.compare(REPORT_AFTER - 1) is None
        assert await node.compare(1) == "its netproxy cannot read"


@pytest.mark.parametrize("problem", ["", "its netproxy is stuck"])
async def test_a_new_agent_ends_the_condition_only_if_it_is_over(
    tmp_path: Path, problem: str
) -> None:
    async with AgentHarness(tmp_path) as stage:
        node = CheckedNode(stage)
        node.problems = [problem]
        conditions = [{"type": DIVERGED, "status": "True"}]
        node.checker.observe_node(core.Node(status={"conditions": conditions}))
        assert await node.compare(1) == problem


@pytest.mark.parametrize(
    ("device", "root", "is_within"),
    [
        ("8:2", "/lib/volumes/pvc-a", True),
        ("8:2", "/lib/volumes/pvc-a/sub", True),
        ("8:2", "/lib/volumes/pvc-a//deleted", False),
        ("8:2", "/lib/volumes/pvc-a.old", False),
        ("8:1", "/lib/volumes/pvc-a", False),
    ],
)
def test_a_mount_is_compared_by_its_place_on_the_disk(
    device: str, root: str, is_within: bool
) -> None:
    host = [
        MountEntry("8:1", "/", "/"),
        MountEntry("8:3", "/", "/var"),
        MountEntry("8:2", "/", "/var"),
    ]
    expected = mount_table.locate(host, Path("/var/lib/volumes/pvc-a"))
    assert MountEntry(device, root, "/data").is_within(expected) is is_within
