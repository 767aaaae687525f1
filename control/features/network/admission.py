"""Guards the ClusterNetwork, and the annotations of Nodes that decide about encryption.

Only the leader changes those annotations, except that a node sends its own report with its status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.network.cluster_network import (
    KEY,
    NAME,
    RESOURCE,
    EncryptionMode,
)
from holdfast.api.kinds.indexes import NETWORK_REPORT
from holdfast.api.objects import node_network
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.node_network import NODE_FEATURE, REPORT, STAGE, EncryptionStage
from holdfast.control.features.network.nodes import exposure_of, is_behind_nat
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
    from holdfast.api.core.v1.core_pb2 import Node

JOINING_S = 60
"""How long after its registration a node that turns out to be behind NAT still counts as new."""
NAMED_MAX = 3


class ClusterNetworkStrategy(Strategy):
    """Keeps the one ClusterNetwork in existence, and nodes behind NAT connected."""

    def before_update(self, new: ClusterNetwork, old: ClusterNetwork) -> None:
        super().before_update(new, old)
        new.spec.encryption = new.spec.encryption or old.spec.encryption
        if old.spec.access and not new.spec.access:
            new.spec.access = old.spec.access

    def admit(
        self, new: ClusterNetwork, old: ClusterNetwork | None, context: RequestContext
    ) -> None:
        is_changed = old is not None and old.spec.encryption != new.spec.encryption
        if is_changed and not new.spec.force and (harm := self.content_warnings(new, context)):
            errors = FieldErrors()
            errors.forbidden("spec.encryption", f"{harm[0]}; use --force or spec.force to go on")
            raise invalid("ClusterNetwork", NAME, errors)

    def content_warnings(self, new: ClusterNetwork, context: RequestContext) -> tuple[str, ...]:
        nodes = context.view.list("nodes") if new.spec.encryption == EncryptionMode.NONE else []
        names = [entry.key.name for entry in nodes if is_behind_nat(entry.message)]
        if not names:
            return ()
        listed = phrases.join_first(names, NAMED_MAX)
        return (f"without WireGuard, the pods of nodes behind NAT are cut off: {listed}",)

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if not context.caller.is_controller:
            errors.forbidden("status", "only Holdfast can write it")
        return errors

    def check_delete(self, _old: object, _context: RequestContext) -> None:
        message = "the ClusterNetwork cannot be deleted: change its spec.encryption instead"
        raise ApiError(Reason.FORBIDDEN, message, RESOURCE, NAME)


def set_annotation(node: Node, key: str, value: str) -> bool:
    """Set an annotation, or remove it if the value is empty. Return whether it has changed."""
    annotations = node.metadata.annotations
    if annotations.get(key) == (value or None):
        return False
    if value:
        annotations[key] = value
    else:
        del annotations[key]
    return True


def _annotate(
    _resource: str, new: Node, old: Node | None, context: RequestContext
) -> tuple[str, ...]:
    kept = [] if context.caller.is_controller else _keep_annotations(new, old)
    if old is None or is_behind_nat(new) > is_behind_nat(old):
        _stamp(new, old, context)
    return tuple(f"Holdfast maintains the annotation {key}, so it is not changed" for key in kept)


def _annotate_status(new: Node, old: Node, sent: Node, context: RequestContext) -> bool:
    is_changed = False
    if not context.caller.is_system_component:
        _keep_annotations(new, old)
    elif context.caller.node and sent.metadata.uid:  # The agent sends a status and no metadata.
        is_changed = set_annotation(new, REPORT, sent.metadata.annotations.get(REPORT, ""))
        if is_changed:
            _check_report(new, context)
    if new.status.addresses and not old.status.addresses:  # Agents register without a status.
        is_changed |= _stamp(new, old, context)
    return is_changed


def _keep_annotations(new: Node, old: Node | None) -> list[str]:
    """Undo any change of the annotations, and return the keys concerned."""
    return [
        key
        for key in node_network.ANNOTATIONS
        if set_annotation(new, key, old.metadata.annotations.get(key, "") if old else "")
    ]


def _check_report(node: Node, context: RequestContext) -> None:
    errors, path = FieldErrors(), f"metadata.annotations[{REPORT}]"
    if len(node.metadata.annotations.get(REPORT, "").encode()) > node_network.REPORT_BYTES_MAX:
        errors.too_long(path, node_network.REPORT_BYTES_MAX)
    report = node_network.report_of(node.metadata.annotations)
    # WireGuard identifies a peer by its key, so a copy would disturb the traffic of its owner (I9).
    for key in filter(None, (report.public_key, report.next_key)):
        for owner in context.view.by_index("nodes", NETWORK_REPORT, key):
            if owner.key.name != node.metadata.name:
                errors.forbidden(path, f'node "{owner.key.name}" has the same WireGuard key')
    if errors:
        raise invalid("Node", node.metadata.name, errors)


def _stamp(new: Node, old: Node | None, context: RequestContext) -> bool:
    """Give a node that is joining its stage, and return whether that has changed."""
    if (entry := context.view.get(*KEY)) is None:
        return False
    network: ClusterNetwork = entry.message
    if old is None:
        set_annotation(new, node_network.KEY_ROTATION, network.status.keyRotation.id)
    elif old.status.addresses and context.now > old.metadata.creationTimestamp.seconds + JOINING_S:
        return False
    stage = EncryptionStage.parse(network.status.stage)
    has_peers = context.view.count("nodes") > (old is not None)
    has_exposed_peer = network.status.exposure and NODE_FEATURE in new.status.declaredFeatures
    is_exposed = has_exposed_peer or exposure_of(new)
    if network.spec.encryption != EncryptionMode.NONE and has_peers and is_exposed:
        stage = EncryptionStage.ENFORCED  # It has no connections to lose yet.
    is_higher = stage > node_network.stage_of(new.metadata.annotations)
    return is_higher and set_annotation(new, STAGE, stage.text)


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy, and the plugin for Nodes."""
    admission.add_strategies({RESOURCE: ClusterNetworkStrategy()})
    plugin = AdmissionPlugin(annotate=_annotate, annotate_status=_annotate_status)
    admission.add_plugin(["nodes"], plugin)
