"""The declaration of ServiceLevelObjective.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME

KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="ServiceLevelObjective",
        plural="servicelevelobjectives",
        module="slo.v1.slo_pb2",
        short_names=("slo", "sla"),
        columns=(NAME, AGE),
        rules=KindRules,
        read_role="view",
        write_role="edit",
        built=True,
    ),
)
