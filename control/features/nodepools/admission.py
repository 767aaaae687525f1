"""Guards NodePools and NodeClaims, and gives a new Node what its claim specifies.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.nodepools import pools
from holdfast.api.identity import ADMINS
from holdfast.api.messages import remove_where
from holdfast.api.objects import cost
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.values import quantity
from holdfast.control.features.nodepools import user_data
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node, Secret
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim, NodePool


class _MachineRecordStrategy(Strategy):
    """Keeps the finalizer until the object is deleted, and the status from users."""

    def before_update(self, new: NodePool | NodeClaim, old: NodePool | NodeClaim) -> None:
        super().before_update(new, old)
        if not old.metadata.HasField("deletionTimestamp"):
            _add_finalizer(new)

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if not context.caller.is_controller:
            errors.forbidden("status", "only Holdfast can write it")
        return errors


class NodePoolStrategy(_MachineRecordStrategy):
    """Lets others than administrators change only a pool's limits and times."""

    checks_permissions = True

    def before_create(self, new: NodePool, context: RequestContext) -> None:
        super().before_create(new, context)
        _add_finalizer(new)

    def admit(self, new: NodePool, old: NodePool | None, context: RequestContext) -> None:
        if ADMINS not in context.caller.groups and (old is None or _powers(old) != _powers(new)):
            message = f"a pool uses Secrets and admits nodes, so this needs the group {ADMINS}"
            raise ApiError(Reason.FORBIDDEN, message, pools.POOLS, new.metadata.name)
        if old and old.spec.price == new.spec.price:
            return
        for other in context.view.list(pools.POOLS):
            currency = cost.parse_rate(other.message.spec.price).currency
            is_binding = other.key.name != new.metadata.name or other.message.status.size
            if is_binding and currency != cost.parse_rate(new.spec.price).currency:
                errors = FieldErrors()
                rule = f"must be in {currency}, like the machines of nodepool/{other.key.name}"
                errors.invalid("spec.price", new.spec.price, rule)
                raise invalid("NodePool", new.metadata.name, errors)


class NodeClaimStrategy(_MachineRecordStrategy):
    """Lets only the leader create claims, because a claim permits deleting a machine."""

    def before_create(self, new: NodeClaim, context: RequestContext) -> None:
        if not context.caller.is_controller:
            message = "only Holdfast creates NodeClaims: raise spec.minSize of a NodePool instead"
            raise ApiError(Reason.FORBIDDEN, message, pools.CLAIMS)
        _add_finalizer(new)


def _add_finalizer(record: NodePool | NodeClaim) -> None:
    if pools.FINALIZER not in record.metadata.finalizers:
        record.metadata.finalizers.append(pools.FINALIZER)


def _powers(pool: NodePool) -> tuple[object, ...]:
    spec, adopter = pool.spec, pool.metadata.annotations.get(pools.ADOPTED_BY)
    return spec.provider, spec.bootstrap, dict(spec.labels), list(spec.taints), adopter


def _validate_script(new: NodePool, old: NodePool | None, _context: RequestContext) -> None:
    """Check only a changed script, so that a stored pool can always be scaled and deleted."""
    script, errors = new.spec.bootstrap.script, FieldErrors()
    if (old is None or old.spec.bootstrap.script != script) and (
        rule := user_data.script_rule(script)
    ):
        errors.invalid_unquoted("spec.bootstrap.script", rule)
        raise invalid("NodePool", new.metadata.name, errors)


def _warnings(new: NodePool) -> tuple[str, ...]:
    warnings, provider = [], new.spec.provider
    for name in ("memory", "ephemeral-storage"):
        amount = new.spec.allocatable.get(name)
        if amount is not None and quantity.to_int(amount.string) < 1 << 20:
            warnings.append(
                f"spec.allocatable[{name}] is {amount.string} bytes: add a unit, such as Gi"
            )
    if provider.HasField("hetzner") and not provider.hetzner.sshKeys:
        effect = "Hetzner gives each server a root password, and sends it by email"
        warnings.append(f"spec.provider.hetzner.sshKeys is empty, so {effect}")
    return tuple(warnings)


def apply_claim(node: Node, claim: NodeClaim) -> None:
    """Give a new Node its claim's labels, taints and price. It keeps its own architecture."""
    spec, labels = claim.spec, node.metadata.labels
    own = {key: value for key, value in labels.items() if key == "kubernetes.io/arch"}
    labels.update({**spec.labels, **own, pools.POOL_LABEL: spec.poolName})
    node.metadata.annotations[cost.PRICE] = spec.price
    keys = {(taint.key, taint.effect) for taint in spec.taints}
    remove_where(node.spec.taints, lambda taint: (taint.key, taint.effect) in keys)
    node.spec.taints.extend(spec.taints)
    if claim.status.phase in pools.LEAVING:
        node.spec.unschedulable = True


def _mutate_node(new: Node, old: Node | None, context: RequestContext) -> None:
    if old is None and (claim := context.view.get(pools.CLAIMS, "", new.metadata.name)):
        apply_claim(new, claim.message)


def _protect_secret(old: Secret, context: RequestContext) -> None:
    name = old.metadata.name
    if old.metadata.namespace != "kube-system":
        return
    for entry in context.view.list(pools.POOLS):
        if entry.message.spec.provider.secretName == name and entry.message.status.serial:
            message = (
                f"nodepool/{entry.key.name} needs this Secret to find and delete its machines: "
                "update the Secret, or delete the pool first"
            )
            raise ApiError(Reason.FORBIDDEN, message, "secrets", name)


def register(admission: AdmissionRegistry) -> None:
    """Add the strategies, and the plugins for pools, Nodes and Secrets."""
    admission.add_strategies({pools.POOLS: NodePoolStrategy(), pools.CLAIMS: NodeClaimStrategy()})
    admission.add_plugin(
        [pools.POOLS], AdmissionPlugin(validate=_validate_script, warnings=_warnings)
    )
    admission.add_plugin(["nodes"], AdmissionPlugin(mutate=_mutate_node))
    admission.add_plugin(["secrets"], AdmissionPlugin(check_delete=_protect_secret))
