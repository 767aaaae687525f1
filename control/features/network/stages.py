"""Derives the next status of the ClusterNetwork, and from the status each Node's annotations.

The status is written first and the Nodes follow it, so a new leader continues from any point. The
stage moves by one step when all nodes that are up have reported the present one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import NamedTuple

from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork, ClusterNetworkStatus
from holdfast.api.features.network import cluster_network
from holdfast.api.features.network.cluster_network import CHANGING, EncryptionMode, EncryptionPhase
from holdfast.api.messages import copy_of
from holdfast.api.objects.node_network import EncryptionStage
from holdfast.api.values import times
from holdfast.control.features.network.nodes import NodeEncryption
from holdfast.system.text import phrases

STAGE_S_MIN = 2
"""A report says nothing about the peers' stages, so proxies get time to see those."""
MEMBER_STAGE_S_MIN = 6
"""Other members report nothing, so they must stay reachable for twice the default grace period."""
FORCED_STAGE_S = 10
WAITS_MAX = 5


class NetworkInventory(NamedTuple):
    """The nodes whose traffic the ClusterNetwork governs."""

    nodes: Mapping[str, NodeEncryption]
    has_pairs: bool
    """Whether any node with netproxy has a peer, in this cluster or another."""
    exposure: str
    members: tuple[tuple[str, float], ...] = ()
    """Each member with routed nodes, and since when it is reachable, or infinity if it is not."""


def next_status(
    network: ClusterNetwork, inventory: NetworkInventory, now: float
) -> tuple[ClusterNetworkStatus, float]:
    """Return the status to write, and the time at which it changes by itself, if ever."""
    status = copy_of(network.status)
    status.observedGeneration = network.metadata.generation
    status.ClearField("waitingFor")
    status.ClearField("exposure")
    if inventory.exposure:
        status.exposure = inventory.exposure
    _choose_direction(network.spec.encryption, status, inventory, now)
    due_at = math.inf
    if status.phase in CHANGING:
        due_at = _advance(status, inventory, now, is_forced=network.spec.force)
    due_at = min(due_at, _rotate(network, status, inventory.nodes, now))
    status.message = _message(network.spec.encryption, status)
    return status, due_at


def stage_for(node: NodeEncryption, stage: EncryptionStage, phase: str) -> EncryptionStage:
    """Return a node's stage, given the cluster's. One that is ahead of the cluster stays there."""
    return min(node.stage, stage) if phase == EncryptionPhase.DISABLING else max(node.stage, stage)


def obstacle(name: str, node: NodeEncryption, stage: EncryptionStage) -> str:
    """Return why a node is not ready to go up from a stage, or ""."""
    report = node.report
    if report.stage < stage:
        return _unreported(name, stage)
    if not report.public_key:
        return f"node {name} has not published a WireGuard key"
    if stage is EncryptionStage.PREPARING and report.unreachable:
        return f"node {name} does not reach {', '.join(report.unreachable)} through WireGuard"
    return ""


def _unreported(name: str, stage: EncryptionStage) -> str:
    return f"netproxy on node {name} has not reported the stage {stage.text}"


def _choose_direction(
    mode: str, status: ClusterNetworkStatus, inventory: NetworkInventory, now: float
) -> None:
    stage = EncryptionStage.parse(status.stage)
    if mode == EncryptionMode.NONE:
        highest = max((node.stage for node in inventory.nodes.values()), default=0)
        if stage or highest:
            status.phase = EncryptionPhase.DISABLING
            # A node that joined ahead of the cluster also comes down one step at a time.
            stage = EncryptionStage(min(max(stage, highest - 1), EncryptionStage.SENDING))
    elif stage or mode == EncryptionMode.WIREGUARD or (inventory.has_pairs and inventory.exposure):
        stage = max(stage, EncryptionStage.PREPARING)
        if status.phase != EncryptionPhase.ENCRYPTED:
            status.phase = EncryptionPhase.ENABLING
    status.phase = status.phase or EncryptionPhase.OFF
    if status.stage != stage.text:
        status.stage, status.stageTime.seconds = stage.text, int(now)


def _advance(
    status: ClusterNetworkStatus, inventory: NetworkInventory, now: float, *, is_forced: bool
) -> float:
    """Take the next step if it is due, or else return when it will be."""
    stage, is_rising = EncryptionStage.parse(status.stage), status.phase == EncryptionPhase.ENABLING
    up = {name: node for name, node in inventory.nodes.items() if node.is_up}
    if not is_rising:
        waits = [_unreported(name, stage) for name, node in up.items() if node.report.stage > stage]
    elif inventory.has_pairs and not up:  # The control plane may be what is cut off.
        waits = ["no node is up"]
    else:
        waits = [text for name, node in up.items() if (text := obstacle(name, node, stage))]
    is_last = stage in (EncryptionStage.OFF, EncryptionStage.ENFORCED)
    due_at = status.stageTime.seconds + STAGE_S_MIN if inventory.has_pairs and not is_last else now
    if not is_last:
        for member, since in inventory.members:
            due_at = max(due_at, max(since, status.stageTime.seconds) + MEMBER_STAGE_S_MIN)
            if since == math.inf:  # Its nodes would go on using the stage that they last saw.
                waits.append(f"the federation member {member} does not answer")
    if waits:
        due_at = math.inf
    if is_forced:
        due_at = min(due_at, status.stageTime.seconds + FORCED_STAGE_S)
    given = (node.stage for node in inventory.nodes.values())
    if any(each < stage if is_rising else each > stage for each in given):
        due_at = math.inf  # Some Nodes have yet to be written.
    if now < due_at:
        status.waitingFor.extend(phrases.list_first(sorted(waits), WAITS_MAX))
        return due_at
    if is_last:
        status.phase = EncryptionPhase.ENCRYPTED if is_rising else EncryptionPhase.OFF
    else:
        status.stage = EncryptionStage(stage + (1 if is_rising else -1)).text
        status.stageTime.seconds = int(now)
    return math.inf


def _rotate(
    network: ClusterNetwork,
    status: ClusterNetworkStatus,
    nodes: Mapping[str, NodeEncryption],
    now: float,
) -> float:
    """Start or finish a key rotation, and return when the next one is due."""
    # Nodes also have keys if only another member of the federation encrypts.
    keyed = {name: node for name, node in nodes.items() if node.report.public_key}
    if status.phase == EncryptionPhase.OFF and not keyed:
        status.ClearField("keyRotation")
        return math.inf
    rotation, request = status.keyRotation, network.spec.keyRotationRequest
    interval_s = cluster_network.rotation_interval_s(network)
    if not status.HasField("keyRotation"):
        rotation.startTime.seconds = int(now)
    elif request not in ("", rotation.request) or now >= rotation.startTime.seconds + interval_s:
        rotation.id = f"{times.time_text(int(now))}/{network.metadata.generation}"
        rotation.startTime.seconds, rotation.inProgress = int(now), True
    if request:
        rotation.request = request
    waits = sorted(
        f"node {name} has not replaced its key"
        + (f", and waits for {', '.join(peers)}" if (peers := node.report.unreachable) else "")
        for name, node in keyed.items()
        if rotation.inProgress and node.is_up and node.report.rotation != rotation.id
    )
    if not waits:
        rotation.ClearField("inProgress")
    elif status.phase not in CHANGING:
        status.waitingFor.extend(phrases.list_first(waits, WAITS_MAX))
    return rotation.startTime.seconds + interval_s


def _message(mode: str, status: ClusterNetworkStatus) -> str:
    if status.phase in CHANGING:
        direction = "on" if status.phase == EncryptionPhase.ENABLING else "off"
        return f"encryption is being turned {direction}, and is at the stage {status.stage}"
    if status.keyRotation.inProgress:
        return "the nodes are replacing their WireGuard keys"
    if status.phase == EncryptionPhase.ENCRYPTED:
        return "pod traffic between nodes is encrypted with WireGuard"
    if mode == EncryptionMode.AUTO:
        return "encryption is off until nodes talk over public addresses or through NAT"
    return "encryption is off"
