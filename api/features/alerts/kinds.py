"""The declarations of alerts, receivers, silences and their configuration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from holdfast.api.features.alerts import alerts
from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, KindRules, UserRole
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

_MODULE = "alerts.v1.alerts_pb2"


def _rules(kind: str) -> KindRules:
    from holdfast.api.features.alerts import rules

    return rules.BY_KIND[kind]


def _ready(field: str, receiver: alerts.AnyReceiver, _now: float) -> str:
    ready = (item for item in receiver.status.conditions if item.type == alerts.READY)
    return getattr(next(ready, None), field, "") or cells.NONE


def _gets(receiver: alerts.AnyReceiver, _now: float) -> str:
    interval_s = receiver.spec.heartbeatSeconds
    return f"a heartbeat every {cells.duration(interval_s)}" if interval_s else "alerts"


def _state(alert: alerts.AnyAlert, _now: float) -> str:
    return alert.status.phase + (",Silenced" if alert.status.silencedBy else "")


def _remaining(silence: alerts.AnySilence, now: float) -> str:
    return cells.duration(max(0, silence.spec.endTime.seconds - now))


def _twins(
    kind: str, write_role: UserRole | None, subresources: tuple[str, ...], *columns: Column
) -> Iterator[BuiltinKind]:
    for name, namespaced in ((kind, True), ("Cluster" + kind.removeprefix("Namespace"), False)):
        yield BuiltinKind(
            group="holdfast.dev",
            version="v1",
            kind=name,
            plural=f"{name.lower()}s",
            module=_MODULE,
            namespaced=namespaced,
            subresources=subresources,
            columns=(NAME, *columns),
            rules=partial(_rules, kind),
            status_ignores_metadata=bool(subresources),
            read_role="view" if namespaced else None,
            write_role=write_role if namespaced else None,
            built=True,
        )


KINDS = (
    *_twins(
        "NamespaceAlert",
        None,
        ("status",),
        Column("State", "string", 0, _state),
        Column("Object", "string", 0, lambda alert, _: alerts.subject(alert.spec)),
        field_column("Reason", "spec.reason"),
        AGE,
        field_column("Cause", "spec.cause"),
    ),
    *_twins(
        "AlertReceiver",
        "edit",
        ("status",),
        Column("Gets", "string", 0, _gets),
        Column("Ready", "string", 0, partial(_ready, "status")),
        AGE,
        Column("Message", "string", 0, partial(_ready, "message")),
    ),
    *_twins(
        "AlertSilence",
        "edit",
        (),
        Column("Matches", "string", 0, lambda silence, _: alerts.silenced_text(silence.spec)),
        Column("Remaining", "string", 0, _remaining),
        AGE,
        field_column("Comment", "spec.comment"),
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="AlertConfiguration",
        plural="alertconfigurations",
        module=_MODULE,
        namespaced=False,
        rules=partial(_rules, "AlertConfiguration"),
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS)
