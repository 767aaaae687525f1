"""The declaration of PeerNode.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds.declaration import READ_VERBS, BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column


def _rules() -> KindRules:
    from holdfast.api.features.federation import peer_nodes

    return KindRules(peer_nodes.default, peer_nodes.validate)


def _indexes() -> CacheIndexes:
    from holdfast.api.features.federation import peer_nodes

    return CacheIndexes({peer_nodes.ROUTING_INDEX: lambda node: node.spec.routing})


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="PeerNode",
        plural="peernodes",
        module="peernodes.v1.peernodes_pb2",
        namespaced=False,
        columns=(
            NAME,
            Column("Addresses", "string", 0, lambda node, _now: ",".join(node.spec.addresses)),
            Column("Pods", "string", 0, lambda node, _now: ",".join(node.spec.podCIDRs)),
            field_column("Routing", "spec.routing"),
            AGE,
            Column("Message", "string", 0, lambda node, _now: node.spec.message),
        ),
        rules=_rules,
        indexes=_indexes,
        node_verbs=READ_VERBS,
        built=True,
    ),
)
