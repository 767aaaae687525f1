"""Keeps a copy's pods from the original's outside services, such as its queue or mail server.

Their addresses and credentials can be anywhere, also in a volume or an image, so no rewriting finds
them all. A NetworkPolicy therefore lets the pods reach only their own namespace and DNS. Policies
add up, so the copied ones must not allow more.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from holdfast.api.features.backups.restore.objects import CopiedPods, JsonObject
from holdfast.api.objects import network_policy

CLOSED = "it lets the copy's pods reach only their namespace and DNS; --allow-egress leaves it out"
"""What the plan says about the policy."""
_OWN_NAMESPACE: JsonObject = {"podSelector": {}}


def closing_policy(pods: CopiedPods) -> JsonObject:
    """Return the NetworkPolicy that lets the pods reach only their namespace and DNS."""
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": pods.policy},
        "spec": {
            "podSelector": {"matchLabels": dict(pods.labels)} if pods.labels else {},
            "policyTypes": [network_policy.EGRESS],
            "egress": [{"to": [copy.deepcopy(_OWN_NAMESPACE)]}, network_policy.dns_egress_rule()],
        },
    }


def narrow(policy: JsonObject) -> Iterator[str]:
    """Change a copied NetworkPolicy so that it allows no more than `closing_policy`, and say so."""
    inside = [copy.deepcopy(_OWN_NAMESPACE), *network_policy.dns_egress_rule()["to"]]
    annotations = policy["metadata"].get("annotations") or {}
    is_changed = bool(annotations.pop(network_policy.DOMAINS_ANNOTATION, None))
    for rule in policy.get("spec", {}).get("egress") or ():
        peers = rule.get("to") or []
        kept = [peer for peer in peers if peer.keys() == {"podSelector"} or peer in inside]
        if not peers or kept != peers:
            # Such a peer may have stood for the namespace's own pods, or for DNS, too.
            rule["to"] = [*kept, *copy.deepcopy([peer for peer in inside if peer not in kept])]
            is_changed = True
    if is_changed:
        yield "it no longer allows connections out of the namespace"


def opening_command(pods: CopiedPods, namespace: str) -> str:
    """Return the command that lets the pods reach everything."""
    return f"holdfast delete networkpolicy {pods.policy} -n {namespace}"
