"""The declaration of ClusterNetwork.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds.declaration import READ_VERBS, BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, field_column


def _rules() -> KindRules:
    from holdfast.api.features.network.cluster_network import default, name_rule, validate

    return KindRules(default, validate, name_rule=name_rule)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="ClusterNetwork",
        plural="clusternetworks",
        module="clusternetworks.v1.clusternetworks_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("Encryption", "spec.encryption"),
            field_column("Phase", "status.phase"),
            field_column("Access", "spec.access"),
            AGE,
            field_column("Message", "status.message"),
        ),
        rules=_rules,
        node_verbs=READ_VERBS,
        held_data=lambda _: "it holds the state of the cluster's encryption",
        status_ignores_metadata=True,
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kind."""
    declarations.extend(KINDS)
