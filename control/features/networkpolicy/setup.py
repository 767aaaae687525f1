"""Adds NetworkPolicy to a control node."""

from __future__ import annotations

from holdfast.api.rpc.v1.planning_pb2 import ConnectionReply, ConnectionRequest
from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
from holdfast.control.cluster.manager import (
    ControlManager,
    Running,
)
from holdfast.control.features.networkpolicy.distributor import PolicyDistributor
from holdfast.control.features.networkpolicy.service import PoliciesService
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.planner import Planner
from holdfast.control.recorder import EventRecorder
from holdfast.system.process import imports


def register(manager: ControlManager) -> None:
    """Create and add the distributor."""
    cache, registry = manager.cache, manager.registry
    not_leader = manager.leadership.not_leader_error
    extend_planner(manager.planner, registry.ranges.dns_ip)
    add(manager, PolicyDistributor(cache, registry, manager.sessions, manager.clock, not_leader))


def add(manager: ControlManager, policies: PolicyDistributor) -> None:
    """Send the rules to the nodes, and hold each pod back until its rules are in force."""

    async def check_start(node: str, check: PolicyCheck) -> str:
        return "" if check.dependencies else await policies.check(node, check)

    def run(term: int, recorder: EventRecorder) -> Running:
        return policies.run(term, recorder.record)

    manager.hooks.before_controllers["network-policy"] = run
    manager.hooks.start_checks.append(check_start)
    manager.hooks.services.append(
        lambda rpc: [PoliciesService(policies, rpc.authenticate, rpc.require).handler()]
    )


def extend_planner(planner: Planner, dns_ip: str) -> None:
    """Answer `holdfast why connection`."""

    async def explain(context: DiagnosisContext, request: ConnectionRequest) -> ConnectionReply:
        await imports.preload("holdfast.control.features.networkpolicy.connections.explanation")
        from holdfast.control.features.networkpolicy.connections import explanation

        return await explanation.explain_connection(context, request, dns_ip)

    planner.hooks.explainers[ConnectionRequest] = explain
