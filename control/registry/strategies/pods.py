"""The strategy of Pods, which start as Pending and are deleted gracefully.

Deleting a running pod sets its deletionTimestamp. Its node stops it, and then deletes it with a
grace period of 0. A pod that has no node, or has finished, is removed at once.

An intent is one requested write.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import holdfast.control.registry.pod_secrets as pod_secrets
from holdfast.api.errors import Cause, CauseReason, invalid
from holdfast.api.kinds.columns.pods import GATED
from holdfast.api.objects import (
    conditions,
    dependencies,
    eviction,
    first_request,
    grace_periods,
    listening_ports,
    readiness,
)
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.pods import bandwidth, placement
from holdfast.api.objects.pods.defaults import SCHEDULER
from holdfast.api.objects.storage import tokens
from holdfast.api.values import names
from holdfast.control.registry.addresses import nodes
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.intents import Intent
from holdfast.control.registry.strategies import classes, limit_ranges
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite

GRACE_S_DEFAULT = 30
_KNOWN_CONDITIONS = frozenset((*conditions.NODE_OWNED, conditions.DISRUPTION, "PodScheduled"))

_SYSTEM_FILLED = (
    "serviceAccountName",
    "nodeName",
    "priorityClassName",
    "priority",
    "preemptionPolicy",
)
_AUTOMOUNT = "automountServiceAccountToken"


class PodStrategy(Strategy):
    """Handles a pod's admission, status merging, graceful deletion and eviction."""

    def before_create(self, new: Any, context: RequestContext) -> None:
        """Give a pod with scheduling gates or another scheduler a condition that says why it waits.

        Raises ApiError Invalid for ephemeral containers, which can only be added to an existing
        pod.
        """
        super().before_create(new, context)
        placement.merge_label_keys(new)
        if new.spec.ephemeralContainers:
            detail = "Forbidden: cannot be set on create"
            cause = Cause(CauseReason.FORBIDDEN, "spec.ephemeralContainers", detail)
            raise invalid("Pod", new.metadata.name, [cause])
        scheduler = new.spec.schedulerName
        if dependencies.is_gated(new):
            reason, message = GATED, f"waiting for its dependencies ({dependencies.DEPENDS_ON})"
        elif new.spec.schedulingGates:
            reason, message = GATED, "Scheduling is blocked due to non-empty scheduling gates"
        elif scheduler not in ("", SCHEDULER) and not new.spec.nodeName:
            reason = "WaitingForScheduler"
            message = f'the scheduler "{scheduler}" has not chosen a node yet'
        else:
            return
        new.status.conditions.add(
            type="PodScheduled", status="False", reason=reason, message=message
        )

    def allocate(self, new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
        """Apply a new pod's PriorityClass and RuntimeClass. Nothing is allocated."""
        if old is None:
            classes.admit(new, context.view)
        return []

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        """Check the bandwidth annotations, and a new pod against the LimitRanges.

        An in-place resize is checked against the LimitRanges elsewhere.
        """
        errors = FieldErrors()
        bandwidth.validate(new, old, errors)
        if errors:
            raise invalid("Pod", new.metadata.name, errors)
        if old is None:
            limit_ranges.check(new, limit_ranges.in_namespace(new.metadata.namespace, context.view))

    def before_update(self, new: Any, old: Any) -> None:
        """Keep the fields that the system filled in, so that a manifest can be applied again."""
        super().before_update(new, old)
        for field in _SYSTEM_FILLED:
            if not getattr(new.spec, field) and old.spec.HasField(field):
                setattr(new.spec, field, getattr(old.spec, field))
        if old.spec.HasField(_AUTOMOUNT) and not new.spec.HasField(_AUTOMOUNT):
            new.spec.automountServiceAccountToken = old.spec.automountServiceAccountToken
        if not new.spec.imagePullSecrets:
            new.spec.imagePullSecrets.extend(old.spec.imagePullSecrets)
        if tokens.are_declared(old.spec):
            tokens.add_token_volume(new.spec)

    def keep_external_status(self, new: Any, old: Any) -> None:
        """Take the node agent's own conditions from its update, and all others from the stored pod.

        The agent's copies of other writers' conditions may be stale. PodScheduled gets the
        generation that the agent has observed, as it does from the kubelet.
        """
        status = new.status
        from_agent: list[Any] = []
        sent_external: list[Any] = []
        for condition in status.conditions[:]:
            (from_agent if _is_agent_condition(condition) else sent_external).append(condition)
        agent_types = {condition.type for condition in from_agent}.union(conditions.NODE_OWNED)
        external = [
            condition for condition in old.status.conditions[:] if condition.type not in agent_types
        ]
        if sent_external != external:
            merged = type(status)(conditions=[*from_agent, *external])
            status.ClearField("conditions")
            status.MergeFrom(merged)
            sent_external = status.conditions[len(from_agent) :]
        scheduled = conditions.condition(sent_external, "PodScheduled")
        if scheduled is not None and status.observedGeneration:
            scheduled.observedGeneration = status.observedGeneration

    def redact_status(self, new: Any, old: Any, context: RequestContext) -> None:
        pod_secrets.redact_status(new, old, context.view)

    def validate_status(self, new: Any, old: Any, context: RequestContext) -> list[Cause]:
        """Validate the condition types, and that no pod IP is in another node's pod CIDR.

        Services would send the pod's traffic to that node. An IP outside all pod CIDRs is allowed,
        because it may belong to the user's own network.
        """
        errors = FieldErrors()
        for index, condition in enumerate(new.status.conditions[:]):
            if condition.type not in _KNOWN_CONDITIONS:
                field_path = f"status.conditions[{index}].type"
                errors.name(field_path, condition.type, names.qualified(condition.type))
        return [*errors, *_foreign_ip_errors(new, old, context)]

    def fail_abandoned_pod(self, new: Any, intent: Intent, context: RequestContext) -> None:
        """Mark a pod as Failed if it has no node, or the cluster deletes it with grace period 0.

        Nothing else would write the final phase, for which the owner of a finalizer, such as a Job,
        may be waiting.
        """
        is_forced = intent.grace_period_s == 0 and context.caller.is_system_component
        if (is_forced or not new.spec.nodeName) and not readiness.pod_finished(new):
            new.status.phase = "Failed"

    def mark_disrupted(self, new: Any, reason: str, now: float) -> None:
        items, message = new.status.conditions, conditions.DISRUPTION_MESSAGES[reason]
        conditions.set_condition(items, conditions.DISRUPTION, "True", now, reason, message)

    def charge_budgets(self, old: Any, context: RequestContext) -> list[StoreWrite]:
        if not eviction.is_protected(old):
            return []
        writes = []
        for entry in context.view.list(eviction.RESOURCE, old.metadata.namespace):
            if not eviction.covers(entry.message, old.metadata.labels):
                continue
            updated_budget = eviction.consume_disruption(entry.message, old, context.now)
            if updated_budget is not None:
                data = updated_budget.SerializeToString(deterministic=True)
                writes.append(StoreWrite(entry.key, data, entry.revision))
        return writes

    def grace_s(self, intent: Intent, old: Any) -> int:
        if not old.spec.nodeName or readiness.pod_finished(old):
            return 0
        if intent.grace_period_s is not None:
            return intent.grace_period_s
        if (requested_s := grace_periods.requested_s(old)) is not None:
            return max(1, requested_s)  # With 0, the pod would vanish while it still runs (I5).
        if old.spec.HasField("terminationGracePeriodSeconds"):
            return max(0, int(old.spec.terminationGracePeriodSeconds))
        return GRACE_S_DEFAULT


def _addresses(pod: Any) -> set[str]:
    status = pod.status
    return {status.podIP, *[pod_ip.ip for pod_ip in status.podIPs[:]]}


def _foreign_ip_errors(new: Any, old: Any, context: RequestContext) -> Iterator[Cause]:
    """Yield an error for each new pod IP that lies in another node's pod CIDR."""
    added_ips = _addresses(new) - _addresses(old)
    if not added_ips or new.spec.hostNetwork:
        return
    for address in sorted(added_ips):
        if owner := nodes.other_owner(address, new.spec.nodeName, context):
            message = f"{address} is in the pod CIDR of {owner}, not in that of {new.spec.nodeName}"
            yield Cause(CauseReason.INVALID, "status.podIP", message)


def _is_agent_condition(condition: Any) -> bool:
    """Return whether the node agent owns this condition."""
    condition_type = condition.type
    if condition_type == conditions.DISRUPTION:
        return bool(condition.reason == conditions.BY_NODE)
    optional = first_request.ANSWERED, listening_ports.LISTENING
    return condition_type in conditions.NODE_OWNED or condition_type in optional


STRATEGIES = {"pods": PodStrategy()}
