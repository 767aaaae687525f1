"""Reduces a Node to what its encryption and its paths depend on.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.federation import federation, peer_nodes
from holdfast.api.features.network.paths import MeasurementObstacle
from holdfast.api.objects import node_network
from holdfast.api.objects.conditions import condition, is_true
from holdfast.api.objects.node_network import EncryptionStage, NetworkReport
from holdfast.api.rpc.v1.network_pb2 import PathEnd
from holdfast.api.values import node_addresses
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.control.controllers.reconcile import ClusterView

ROUTED = (peer_nodes.PeerRouting.AUTO, peer_nodes.PeerRouting.TUNNEL)
"""The routings of the PeerNodes whose pod traffic netproxy carries."""
_ADDRESS_LENGTH_MAX = 45
_is_public = lru_cache(8192)(ip_families.is_public)


class NodeEncryption(NamedTuple):
    """What a node was told, and what it reports. Without netproxy, it has only the former."""

    stage: EncryptionStage = EncryptionStage.OFF
    rotation: str = ""
    has_proxy: bool = False
    is_up: bool = False
    exposure: str = ""
    report: NetworkReport = NetworkReport()


def encryption_of(node: Node) -> NodeEncryption:
    """Return the state of a node."""
    annotations = node.metadata.annotations
    stage = node_network.stage_of(annotations)
    rotation = annotations.get(node_network.KEY_ROTATION, "")
    if not has_proxy(node):
        return NodeEncryption(stage, rotation)
    return NodeEncryption(
        stage,
        rotation,
        has_proxy=True,
        is_up=is_up(node),
        exposure=exposure_of(node),
        report=node_network.report_of(annotations),
    )


def has_proxy(node: Node) -> bool:
    """Return whether a netproxy has ever connected to the node's agent."""
    return condition(node.status.conditions, "NetworkUnavailable") is not None


def is_up(node: Node) -> bool:
    """Return whether the node's agent answers. The pods of a node that is not Ready may run."""
    ready = condition(node.status.conditions, "Ready")
    return ready is not None and ready.status != "Unknown"


def is_behind_nat(node: Node) -> bool:
    """Return whether the node's connections come from an address that it does not have."""
    return node_network.NAT_ADDRESS in node.metadata.annotations


def exposure_of(node: Node) -> str:
    """Return why a node's pod traffic can leave a private network, or ""."""
    if is_behind_nat(node):
        return f"node {node.metadata.name} is behind NAT"
    address = node_addresses.internal_ip(node)
    if len(address) <= _ADDRESS_LENGTH_MAX and _is_public(address):
        return f"node {node.metadata.name} has the public address {address}"
    return ""


def path_end(view: ClusterView, name: str) -> PathEnd:
    """Return the state of a Node, or of MEMBER/NODE. One that does not exist is down."""
    if "/" in name:
        return _peer_end(view, *name.split("/", 1))
    if (entry := view.get("nodes", "", name)) is None:
        return PathEnd(obstacle=MeasurementObstacle.DOWN)
    node = entry.message
    end = PathEnd(behind_nat=is_behind_nat(node))
    if not is_up(node):
        end.obstacle = MeasurementObstacle.DOWN
    elif not has_proxy(node):
        end.obstacle = MeasurementObstacle.NO_PROXY
    return end


def _peer_end(view: ClusterView, member: str, node: str) -> PathEnd:
    from holdfast.control.features.federation.routes.desired import object_name

    peer = view.get(peer_nodes.RESOURCE, "", object_name(member, node))
    cluster = view.get(federation.RESOURCE, "", member)
    is_silent = cluster and not is_true(cluster.message.status.conditions, federation.REACHABLE)
    if peer is None or not peer.message.spec.ready or is_silent:
        return PathEnd(obstacle=MeasurementObstacle.DOWN)
    return PathEnd(behind_nat=node_network.NAT_ADDRESS in peer.message.spec.networkAnnotations)
