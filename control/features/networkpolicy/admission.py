"""Admits NetworkPolicies only once no control node can run a release that ignores them.

An older release keeps a stored policy but does not enforce it, whether it becomes the leader during
an upgrade or after a rollback. Only the data format keeps such a release out of the cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from itertools import islice

from holdfast.api.errors import ApiError, Reason
from holdfast.api.networking.v1.networking_pb2 import NetworkPolicy
from holdfast.api.objects import network_policy
from holdfast.api.objects.rules import addresses, network_policies
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store import formats

FORMAT_MIN = 4
"""The first data format whose releases all enforce NetworkPolicies."""
WARNINGS_MAX = 10


class NetworkPolicyStrategy(Strategy):
    """Rejects policies during an upgrade, and warns about rules that cannot match."""

    def admit(self, _new: NetworkPolicy, _old: object, context: RequestContext) -> None:
        if formats.in_view(context.view) < FORMAT_MIN:
            message = f"NetworkPolicy is unavailable {formats.until(FORMAT_MIN)}"
            raise ApiError(Reason.FORBIDDEN, message, network_policy.RESOURCE)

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
