"""Turns the denied connections that proxies report into Warning Events.

The Event is about the isolated pod, because its namespace holds the policies that explain the
denial. That pod must be on the reporting node, which may affect only its own objects (invariant I9
in docs/ARCHITECTURE.md). The source of a denied ingress connection is always named, since it
contacted the isolated pod. The destination of a denied egress connection is named only within the
same namespace: otherwise a pod could list the pods of other namespaces by scanning addresses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import events, fault_events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.features.networkpolicy.inputs import NetworkPod
from holdfast.system.network.ip_families import canonical_address
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.rpc.v1 import policies_pb2 as wire
    from holdfast.control.features.networkpolicy.index import PolicyIndex

POLICIES_SHOWN_MAX = 5
REPORTS_MAX = 20
"""The most denied connections that are accepted from one node in `WINDOW_S`."""
WINDOW_S = 10.0

_PROTOCOL = re.compile(r"[A-Za-z0-9-]{1,16}")


class DenialLimiter:
    """Limits the denied connections that one node reports."""

    def __init__(self) -> None:
        self._window_ends_at = 0.0
        self._left = 0

    def take(self, count: int, now: float) -> int:
        """Return how many of `count` reported connections to accept."""
        if now >= self._window_ends_at:
            self._window_ends_at, self._left = now + WINDOW_S, REPORTS_MAX
        accepted = min(count, self._left)
        self._left -= accepted
        return accepted


def denial_event(
    index: PolicyIndex, node: str, denied: wire.DeniedConnection
) -> RecordedEvent | None:
    """Return the Event for a connection that a node denied.

    Return None if the report is malformed, or if the denying end is not a pod on this node that a
    policy isolates in that direction.
    """
    source, destination = canonical_address(denied.source), canonical_address(denied.destination)
    if not source or not destination or not _PROTOCOL.fullmatch(denied.protocol):
        return None
    local, remote = (source, destination) if denied.egress else (destination, source)
    isolated = next((pod for pod in index.pods_at(local) if pod.pod.node == node), None)
    if isolated is None:
        return None
    policies = [
        name for name in sorted(isolated.policies) if _isolates(index, name, egress=denied.egress)
    ]
    if not policies:
        return None
    pod, peers = isolated.pod, index.pods_at(remote)
    own, peer = _full_name(pod), remote
    if len(peers) == 1 and (not denied.egress or peers[0].pod.namespace == pod.namespace):
        peer = _full_name(peers[0].pod)
    client, server = (own, peer) if denied.egress else (peer, own)
    ends = " to ".join(f"pod {end}" if "/" in end else end for end in (client, server))
    port = f"{denied.protocol} port {denied.port}" if denied.port else f"protocol {denied.protocol}"
    shown = phrases.join_first(policies, POLICIES_SHOWN_MAX)
    message = (
        f"Denied a connection from {ends} on {port}: "
        f"no {'egress' if denied.egress else 'ingress'} rule of NetworkPolicy {shown} allows it"
    )
    involved_object = core.ObjectReference(
        apiVersion="v1", kind="Pod", namespace=pod.namespace, name=pod.name, uid=pod.uid
    )
    names = tuple(name.rpartition("/")[2] for name in policies[:POLICIES_SHOWN_MAX])
    denial = fault_events.ReportedDenial(denied.port, denied.egress, names)
    denied_ends = fault_events.DeniedEnds(client, server, denied.protocol)
    annotations = fault_events.denial_annotations(denial, denied_ends)
    info = events.AnnotatedEventInfo(
        events.EventSeverity.WARNING, fault_events.DENIED, message, annotations
    )
    return RecordedEvent(involved_object, info, events.EventSource("netproxy", node))


def _isolates(index: PolicyIndex, name: str, *, egress: bool) -> bool:
    policy = index.policies.get(name)  # None while the index is applying its deletion
    if policy is None:
        return False
    return policy.message.isolates_egress if egress else policy.message.isolates_ingress


def _full_name(pod: NetworkPod) -> str:
    return f"{pod.namespace}/{pod.name}"
