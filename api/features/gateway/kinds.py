"""The declarations of Ingress and IngressClass.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.indexes import INGRESS_HOST
from holdfast.api.kinds.kind import AGE, NAME, Column

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking


_GROUP = "networking.k8s.io"
_MODULE = "networking.v1.networking_pb2"
_SHOWN_MAX = 3


def _hosts(ingress: networking.Ingress, _now: float) -> str:
    hosts = [rule.host for rule in ingress.spec.rules if rule.host]
    return cells.joined(hosts, _SHOWN_MAX) if hosts else "*"


def _address(ingress: networking.Ingress, _now: float) -> str:
    load_balancer_ingress = ingress.status.loadBalancer.ingress
    return ",".join(sorted({address.ip or address.hostname for address in load_balancer_ingress}))


def _parameters(ingress_class: networking.IngressClass, _now: float) -> str:
    if not ingress_class.spec.HasField("parameters"):
        return cells.NONE
    parameters = ingress_class.spec.parameters
    group = f".{parameters.aPIGroup}" if parameters.aPIGroup else ""
    return f"{parameters.kind}{group}/{parameters.name}"


INGRESS_COLUMNS = (
    NAME,
    Column("Class", "string", 0, lambda item, _now: item.spec.ingressClassName or cells.NONE),
    Column("Hosts", "string", 0, _hosts),
    Column("Address", "string", 0, _address),
    Column("Ports", "string", 0, lambda item, _now: "80, 443" if item.spec.tls else "80"),
    AGE,
)

CLASS_COLUMNS = (
    NAME,
    Column("Controller", "string", 0, lambda item, _now: item.spec.controller),
    Column("Parameters", "string", 0, _parameters),
    AGE,
)


def _ingress_rules() -> KindRules:
    from holdfast.api.features.gateway import rules

    return KindRules(validate=rules.validate_new, revalidate=rules.validate_changed)


def _ingress_indexes() -> CacheIndexes:
    def hosts_and_domains(ingress: networking.Ingress) -> list[str]:
        from holdfast.api.features.gateway.ingress import claims
        from holdfast.api.features.gateway.ingress.annotations import parse_options

        hosts = claims.claimed_hosts(ingress, parse_options(ingress))
        domains = {wildcard[1:] for wildcard in map(claims.covering_wildcard, hosts) if wildcard}
        return [*(host or "*" for host in hosts), *sorted(domains)]

    return CacheIndexes(multi={INGRESS_HOST: hosts_and_domains})


def _ingress_class_rules() -> KindRules:
    from holdfast.api.features.gateway import rules

    return KindRules(rules.default_class, rules.validate_class, rules.validate_class_update)


KINDS = (
    BuiltinKind(
        group=_GROUP,
        version="v1",
        kind="Ingress",
        plural="ingresses",
        module=_MODULE,
        short_names=("ing",),
        subresources=("status",),
        columns=INGRESS_COLUMNS,
        rules=_ingress_rules,
        indexes=_ingress_indexes,
        read_role="view",
        write_role="edit",
        built=True,
    ),
    BuiltinKind(
        group=_GROUP,
        version="v1",
        kind="IngressClass",
        plural="ingressclasses",
        module=_MODULE,
        namespaced=False,
        columns=CLASS_COLUMNS,
        rules=_ingress_class_rules,
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds at the start of their group, which is their place in discovery documents."""
    start = [kind.group for kind in declarations].index(_GROUP)
    declarations[start:start] = KINDS
