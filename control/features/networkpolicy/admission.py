"""Warns about NetworkPolicies whose rules cannot match.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from itertools import islice

from holdfast.api.networking.v1.networking_pb2 import NetworkPolicy
from holdfast.api.objects import network_policy
from holdfast.api.objects.rules import addresses, network_policies
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

WARNINGS_MAX = 10


class NetworkPolicyStrategy(Strategy):
    """Warns about rules that cannot match."""

    def content_warnings(self, new: NetworkPolicy, context: RequestContext) -> tuple[str, ...]:
        service_cidrs = [
            cidr
            for entry in context.view.list(addresses.CIDRS)
            for cidr in entry.message.spec.cidrs
        ]
        warnings = network_policies.warnings(new, service_cidrs, context.ranges.dns_ip)
        return tuple(islice(warnings, WARNINGS_MAX))


STRATEGIES = {network_policy.RESOURCE: NetworkPolicyStrategy()}


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy of NetworkPolicies."""
    admission.add_strategies(STRATEGIES)
