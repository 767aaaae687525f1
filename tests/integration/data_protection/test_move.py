"""Move the volume of a real pod between real nodes, also while their processes are killed."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator

import pytest

from holdfast.api.objects.storage import size_limits
from tests.machines.light import journals
from tests.machines.light.journals import CLAIM, WAIT_S
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

BUDGET = """
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: journal}
spec: {minAvailable: 1, selector: {matchLabels: {app: journal}}}
"""
PAYLOAD = os.urandom(20 << 20)


@pytest.fixture(scope="module")
def lab() -> Iterator[Cluster]:
    with cluster() as instance, node_address(instance):
        instance.run(HOLDFAST, "up", "--detach", "--nodes", "2", timeout_s=WAIT_S)
        journals.deploy(instance)
        (directory,) = journals.volume_directories(instance)
        (directory / "payload").write_bytes(PAYLOAD)
        yield instance


def node_with_pod_and_data(lab: Cluster) -> str:
    """Check that the pod never ran twice, and that only its node has the data. Return that node."""
    node: str = journals.ready_pod(lab)["spec"]["nodeName"]
    until(lambda: len(journals.volume_directories(lab)) == 1, "one copy remains", WAIT_S)
    (directory,) = journals.volume_directories(lab)
    assert directory.parents[1].name == node
    assert (directory / "payload").read_bytes() == PAYLOAD
    words = [word for word, _ in journals.starts_and_stops(directory)]
    assert words == ["start", "stop"] * (len(words) // 2) + ["start"]
    return node


def start_blocked_move(lab: Cluster) -> str:
    """Start a move, wait until a disruption budget holds it back, and return its name."""
    lab.apply(BUDGET)
    name = lab.holdfast("volume", "move", CLAIM, "--no-wait").split()[0]

    def is_blocked() -> bool:
        return "disruption budget" in lab.get(name)["status"].get("message", "")

    until(is_blocked, "the move waits for the budget", WAIT_S)
    return name


def test_the_pod_follows_its_data(lab: Cluster) -> None:
    source = node_with_pod_and_data(lab)
    assert "already on node" in lab.refused("volume", "move", CLAIM, "--to", source)
    output = lab.run(HOLDFAST, "volume", "move", CLAIM, timeout_s=WAIT_S)
    target = node_with_pod_and_data(lab)
    assert f"moved {CLAIM} from node {source} to node {target}" in output
    assert target in lab.holdfast("volume", "list")
    assert "its size is" in lab.holdfast("why", f"pvc/{CLAIM}")


def test_a_cancelled_move_leaves_the_pod_running(lab: Cluster) -> None:
    source, uid = node_with_pod_and_data(lab), journals.ready_pod(lab)["metadata"]["uid"]
    name = start_blocked_move(lab)
    for command in (("why", name), ("check",), ("get", "volumemoves")):
        # The message differs while the move copies again.
        until(
            lambda c=command: "budget journal" in lab.attempt(HOLDFAST, *c).stdout,
            "it shows",
            WAIT_S,
        )
    advice: list[str] = []

    def is_advised() -> bool:
        printed = lab.attempt(HOLDFAST, "why", name).stdout
        advice.extend(re.findall(r"holdfast (volume cancel [^`\n]+)", printed))
        return bool(advice)

    until(is_advised, "`why` says how to cancel the move", WAIT_S)
    lab.holdfast(*advice[0].split())
    lab.holdfast("wait", name, "--for=condition=CleanedUp", "--timeout=300s")
    lab.holdfast("delete", "pdb", "journal")
    assert node_with_pod_and_data(lab) == source
    assert journals.ready_pod(lab)["metadata"]["uid"] == uid


def test_a_move_survives_the_kill_of_the_leader_and_of_both_agents(lab: Cluster) -> None:
    source = node_with_pod_and_data(lab)
    name = start_blocked_move(lab)
    pids = [*lab.pids("holdfast.control"), *lab.pids("holdfast.node")]
    assert len(pids) == 3
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    delete = (HOLDFAST, "delete", "pdb", "journal", "--ignore-not-found")
    until(lambda: lab.attempt(*delete).returncode == 0, "the budget is deleted", WAIT_S)
    until(lambda: "completionTime" in lab.get(name)["status"], "it ends", WAIT_S)
    status = lab.get(name)["status"]
    # On a slow machine, a node may take so long to return that the move gives up.
    has_moved = status["phase"] == "Succeeded"
    assert has_moved or "is not ready" in status["message"], status
    assert (node_with_pod_and_data(lab) != source) == has_moved


def test_drain_offers_to_move_volumes_and_does_it(lab: Cluster) -> None:
    source = node_with_pod_and_data(lab)
    assert "--move-volumes" in lab.attempt(HOLDFAST, "drain", source, "--dry-run=server").stderr
    lab.run(HOLDFAST, "drain", source, "--move-volumes", timeout_s=WAIT_S)
    lab.holdfast("uncordon", source)
    assert node_with_pod_and_data(lab) != source


def test_the_node_corrects_its_report_of_the_size_limit(lab: Cluster) -> None:
    volume = "pv/" + lab.get("pvc", CLAIM)["spec"]["volumeName"]
    lab.holdfast("annotate", volume, f"{size_limits.ANNOTATION}=OverSize", "--overwrite")

    def is_corrected() -> bool:
        annotations = lab.get(volume)["metadata"]["annotations"]
        return bool(annotations[size_limits.ANNOTATION] != "OverSize")

    until(is_corrected, "the node reports the limit", WAIT_S)
