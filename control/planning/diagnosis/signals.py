"""Diagnoses the faults of a pod that only Events report: full volumes and denied connections.

These Events repeat while the fault lasts, so one that has not been repeated counts as resolved.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import network_policy, readiness
from holdfast.api.objects.fault_events import (
    DENIED,
    DENIED_CLIENT,
    VOLUME_FULL,
    denied_client,
    reported_denial,
)
from holdfast.control.cache.indexes import INVOLVED
from holdfast.control.features.networkpolicy import health as network_policies
from holdfast.control.planning import event_history
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

REASONS = {VOLUME_FULL: 45.0, DENIED: 150.0}
"""For each reason, the seconds for which an Event applies: a little over two repetitions."""
SHOWN_MAX = 3
"""The most Events that are reported for one pod."""


def diagnose(context: DiagnosisContext, entry: CacheEntry, *, as_server: bool = True) -> Diagnosis:
    """Report a pod's full volumes and denied connections. `as_server` includes incoming ones."""
    namespace, name = entry.key[1:]
    outgoing = context.by_index("events", DENIED_CLIENT, f"{namespace}/{name}")
    own = [
        event
        for event in context.by_index("events", INVOLVED, entry.message.metadata.uid)
        if event.message.reason == VOLUME_FULL or (as_server and event.message.reason == DENIED)
    ]
    diagnosis, created_at = Diagnosis(), entry.message.metadata.creationTimestamp.seconds
    current = [
        event.message
        for event in dict.fromkeys((*outgoing, *own))
        if is_current(context, event) and event_history.seen_at(event.message) >= created_at
    ]
    for event in sorted(current, key=lambda event: event.reason != VOLUME_FULL)[:SHOWN_MAX]:
        message = event_history.message_of(event)
        if event.reason == VOLUME_FULL:
            diagnosis.add(f"its {message}", "delete files from the volume, or make it larger")
        elif _is_denied_lookup(context, event):
            names = ", ".join(reported_denial(event).policies)
            diagnosis.add(
                f"it cannot resolve names: no egress rule of NetworkPolicy {names} allows DNS",
                *network_policies.dns_hint(entry),
            )
        else:
            diagnosis.add(
                f"a NetworkPolicy {message[:1].lower()}{message[1:]}",
                "if the connection is needed, `holdfast why connection FROM TO:PORT` prints a "
                "policy that allows it",
            )
    return diagnosis


def is_current(context: DiagnosisContext, entry: CacheEntry) -> bool:
    """Return whether the fault that an Event reports still exists, as far as anyone knows."""
    event = entry.message
    if event_history.seen_at(event) < context.now - REASONS[event.reason]:
        return False
    if event.reason != DENIED or _is_denied_lookup(context, event):
        return True
    # After a change of the policies, only a new Event shows that the connection is still denied.
    policies = context.cluster.list(network_policy.RESOURCE, entry.key.namespace)
    if not {policy.key.name for policy in policies}.issuperset(reported_denial(event).policies):
        return False
    return bool(policies) and all(policy.revision < entry.revision for policy in policies)


def _is_denied_lookup(context: DiagnosisContext, event: core.Event) -> bool:
    """Return whether an Event reports a DNS query of a pod that still cannot resolve names."""
    denial = reported_denial(event)
    if not denial.is_egress or denial.port != network_policy.DNS_PORT:
        return False
    pod = context.cluster.get("pods", event.metadata.namespace, event.involvedObject.name)
    return pod is not None and network_policies.lacks_dns(context, pod)


def affected_pod(context: DiagnosisContext, entry: CacheEntry) -> CacheEntry | None:
    """Return the pod that an Event shows to be failing even if it is ready, or None.

    Denying connections is what policies are for. So a denial counts only if it keeps a pod from
    resolving names, or if it is between two pods and the client keeps trying.
    """
    event, namespace = entry.message, entry.key.namespace
    if not context.may("list", "events", namespace) or not is_current(context, entry):
        return None
    name = event.involvedObject.name
    if event.reason == DENIED and not _is_denied_lookup(context, event):
        if event.count <= 1 or " to pod " not in event.message:
            return None
        namespace, _, name = denied_client(event).partition("/")
    pod = context.cluster.get("pods", namespace, name)
    if pod is None or not readiness.pod_active(pod.message):
        return None
    is_same_pod = pod.message.metadata.creationTimestamp.seconds <= event_history.seen_at(event)
    return pod if is_same_pod else None
