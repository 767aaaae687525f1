"""Adds the tracker of rewinds to a control node, with its sources of evidence."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import MEMBERS, Identity
from holdfast.api.rpc.v1.rewinds_pb2 import LostRevisions, LostRevisionsReply
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import ControlManager, RpcGuards
from holdfast.control.features.machines.leader_link import MachineReportLink
from holdfast.control.features.rewinds.tracker import RewindTracker
from holdfast.control.manager import Component
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.control.store.raft_engine import RaftEngine

SERVICE = "holdfast.api.rpc.v1.Rewinds"
TIMEOUT_S = 5.0


def register(manager: ControlManager) -> None:
    """Collect evidence on every control node, and keep the notice on the leader."""
    tracker, group = RewindTracker(manager), manager.group

    def observe_own(revision: int) -> None:
        names = (item.member.name for item in group.members() if item.member.id == group.member)
        tracker.observe(next(names, manager.config.name), revision)

    async def receive(report: LostRevisions, caller: Identity) -> LostRevisionsReply:
        if MEMBERS not in caller.groups:
            raise ApiError(Reason.FORBIDDEN, "only control nodes may report lost revisions")
        for witness, revision in report.by_witness.items():
            tracker.observe(witness, revision)
        return LostRevisionsReply()

    def handlers(rpc: RpcGuards) -> Iterator[ServiceHandler]:
        method = leader_only(rpc.require, receive)
        handler = unary("Rewinds/Report", rpc.authenticate, LostRevisions, method)
        yield ServiceHandler(SERVICE, {"Report": handler})

    async def send(evidence: Mapping[str, int]) -> None:
        report, link = LostRevisions(by_witness=evidence), MachineReportLink(manager)
        try:
            await (await link.client()).unary(
                f"/{SERVICE}/Report", report, LostRevisionsReply.FromString, timeout_s=TIMEOUT_S
            )
        finally:
            await link.close()

    if isinstance(group, RaftEngine):
        group.observe_lost(observe_own)
    manager.cache.lost_listeners.append(tracker.observe)
    manager.sessions.observe_seen_revision = tracker.observe
    manager.sessions.holds_stateful_pods = tracker.holds_pods
    manager.hooks.start_checks.append(tracker.check_start)
    manager.hooks.services.append(handlers)
    manager.hooks.components.append(
        Component("rewind-evidence", run=lambda _: tracker.forward(send))
    )
    manager.hooks.leader_components["rewinds"] = tracker.lead
    manager.planner.hooks.live_data.append(tracker.unconfirmed_nodes)
