"""The controller that turns the encryption between nodes on and off, and rotates its keys.

It keeps the little that it needs of each Node, so that other changes of Nodes cause no reconcile.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.features.federation import federation, peer_nodes
from holdfast.api.features.network.cluster_network import CHANGING, KEY, NAME, RESOURCE
from holdfast.api.objects import events, node_network
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.node_network import EncryptionStage
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.updates import event_about, update_object
from holdfast.control.features.network import stages
from holdfast.control.features.network.admission import set_annotation
from holdfast.control.features.network.nodes import ROUTED, NodeEncryption, encryption_of
from holdfast.control.registry.intents import Intent
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
    from holdfast.control.cache import CacheEntry, CacheUpdate

NODE_WRITES_MAX = 100
SOURCE = events.EventSource("network-encryption")
_RECONCILE = (ReconcileKey("", NAME),)
_UNINVOLVED = NodeEncryption()


class EncryptionController:
    """Writes the ClusterNetwork's status and the Nodes' annotations, under a single key."""

    name = "network-encryption"
    interval_s = 0.2

    def __init__(self) -> None:
        self._nodes: dict[str, NodeEncryption] = {}
        # The member of each routed PeerNode, and whether the node has a public address.
        self._peers: dict[str, tuple[str, bool]] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: lambda *_: _RECONCILE,
            federation.RESOURCE: lambda *_: _RECONCILE,
            peer_nodes.RESOURCE: self._peer_changed,
            "nodes": self._node_changed,
        }

    def _node_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        name = update.entry.key.name
        before, after = self._nodes.get(name, _UNINVOLVED), _UNINVOLVED
        if update.new is None:
            self._nodes.pop(name, None)
        else:
            after = self._nodes[name] = encryption_of(update.new.message)
        # A Node may have been admitted just before the encryption was turned on.
        network = view.get(*KEY) if update.old is None else None
        is_late = network is not None and network.message.status.HasField("keyRotation")
        return _RECONCILE if is_late or before != after else ()

    def _peer_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        name, spec = update.entry.key.name, update.entry.message.spec
        before = self._peers.pop(name, None)
        if update.new and spec.routing in ROUTED:
            self._peers[name] = spec.member, any(map(ip_families.is_public, spec.addresses[:1]))
        return _RECONCILE if before != self._peers.get(name) else ()

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Bring the status up to date, and then the Nodes."""
        entry: CacheEntry[ClusterNetwork] | None = view.get(RESOURCE, "", key.name)
        if entry is None:
            return NOTHING
        network, actions = entry.message, []
        status, due_at = stages.next_status(network, self._inventory(view), now)
        is_step = status.message != network.status.message
        if status != network.status:
            intent = Intent.update_of(entry, type(network)(status=status), "status")
            reason = "RotatingKeys" if status.keyRotation.inProgress else status.phase
            event = event_about(SOURCE, entry, reason, status.message)
            actions.append(WriteAction(intent, event if is_step and network.status.phase else None))
        if not is_step and status.keyRotation == network.status.keyRotation:
            actions += islice(self._node_writes(view, entry), NODE_WRITES_MAX)
        if actions:
            return Decision(actions, requeue_at=now)
        if network.spec.force and status.phase not in CHANGING:
            return update_object(entry, lambda copy: copy.spec.ClearField("force"))
        return Decision(requeue_at=due_at if due_at < math.inf else None)

    def _inventory(self, view: ClusterView) -> stages.NetworkInventory:
        proxies = [node for node in self._nodes.values() if node.has_proxy]
        exposures = [node.exposure for node in proxies if node.exposure]
        exposures += [
            f"the federation member {member} is reached at a public address"
            for member, is_public in set(self._peers.values())
            if is_public or _has_public_endpoint(view, member)
        ]
        has_pairs = len(proxies) + bool(self._peers) > 1
        names = {member for member, _ in self._peers.values()}
        members = tuple((name, _reachable_since(view, name)) for name in names)
        return stages.NetworkInventory(self._nodes, has_pairs, min(exposures, default=""), members)

    def _node_writes(
        self, view: ClusterView, network: CacheEntry[ClusterNetwork]
    ) -> Iterator[WriteAction]:
        status = network.message.status
        cluster_stage, rotation = EncryptionStage.parse(status.stage), status.keyRotation.id
        failure = event_about(SOURCE, network, "FailedNodeUpdate", "{error}", warning=True)
        for name, node in self._nodes.items():
            stage = stages.stage_for(node, cluster_stage, status.phase)
            is_current = (stage, rotation) == (node.stage, node.rotation)
            if not is_current and (entry := view.get("nodes", "", name)):
                copy = entry.copy_message()
                set_annotation(copy, node_network.STAGE, stage.text if stage else "")
                set_annotation(copy, node_network.KEY_ROTATION, rotation)
                yield WriteAction(Intent.update_of(entry, copy), failure_event=failure)


def _reachable_since(view: ClusterView, member: str) -> float:
    entry = view.get(federation.RESOURCE, "", member)
    state = condition(entry.message.status.conditions, federation.REACHABLE) if entry else None
    return state.lastTransitionTime.seconds if state and state.status == "True" else math.inf


def _has_public_endpoint(view: ClusterView, member: str) -> bool:
    entry = view.get(federation.RESOURCE, "", member)
    endpoints = entry.message.spec.endpoints if entry else ()
    return any(ip_families.is_public(ip_families.host_of(each)) for each in endpoints)
