"""The NetworkPolicy that lets the gateway reach isolated pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from holdfast.api.objects import network_policy


def admitting(selector: Mapping[str, str], ports: Iterable[int | str]) -> dict[str, Any]:
    """Return the spec that admits the gateways to TCP ports of the pods with these labels."""
    gateways = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
        "podSelector": {"matchLabels": dict(network_policy.GATEWAY_LABELS)},
    }
    rule = {"from": [gateways], "ports": [{"port": port, "protocol": "TCP"} for port in ports]}
    return {"podSelector": {"matchLabels": selector}, "policyTypes": ["Ingress"], "ingress": [rule]}
