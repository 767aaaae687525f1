"""The components that `control.main` builds first, and passes to those that it builds later."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.control.aggregation.catalog import DiscoveryCatalog
    from holdfast.control.cluster.member_list import MemberList
    from holdfast.control.event_budget import EventBudget
    from holdfast.control.features.federation.membership import Membership
    from holdfast.control.features.gateway.distributor import RoutingDistributor
    from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
    from holdfast.control.features.networkpolicy.distributor import PolicyDistributor
    from holdfast.control.planning.planner import Planner
    from holdfast.control.registry import Registry
    from holdfast.control.rpc.leader_gate import LeaderGate
    from holdfast.control.sessions.sessions import NodeSessions
    from holdfast.control.sessions.streams import StreamBroker
    from holdfast.control.webhooks.client import WebhookClient


@dataclass(frozen=True)
class ControlCore:
    """The objects that the leader's components and the servers share."""

    registry: Registry
    """The write path: validates, admits and commits changes to API objects."""
    leadership: LeaderGate
    """Rejects requests that need the leader while this node does not lead."""
    sessions: NodeSessions
    """The long-lived connections of the node agents."""
    policies: PolicyDistributor
    """Sends NetworkPolicy rules to the nodes."""
    routing: RoutingDistributor
    """Sends the routing table to the gateways."""
    traffic: TrafficMonitor
    """Collects what the gateways measure."""
    event_budget: EventBudget
    """The rate limit on writing Events."""
    member_list: MemberList
    """The control nodes and their addresses."""
    streams: StreamBroker
    """Opens streams to node agents, such as for exec and logs."""
    webhooks: WebhookClient
    catalog: DiscoveryCatalog
    """The discovery documents of aggregated APIs."""
    planner: Planner
    """Computes dry runs by simulating the controllers and the scheduler."""
    federation: Membership
