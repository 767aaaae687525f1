"""Connects Operations to the node agent."""

from __future__ import annotations

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.sessions_pb2 import Frame, Ticket
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.node.features.operations.executor import OperationExecutor
from holdfast.node.hollow import HollowNode
from holdfast.node.streams.dial import TicketStream


def register(hooks: NodeHooks) -> None:
    """Serve the requests of Operations."""
    hooks.hollow_performers["operation"] = _reject
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
    executor = OperationExecutor(
        agent.deps, agent.synced_pods, agent.pods.deliver, agent.leave_services
    )

    async def perform(ticket: Ticket, stream: TicketStream) -> None:
        reply = await executor.serve(ticket.operation)
        await stream.write(Frame(data=reply.SerializeToString()))

    agent.performers["operation"] = perform
    agent.on_stop.push_async_callback(executor.stop)


async def _reject(_node: HollowNode, _ticket: Ticket, _stream: TicketStream) -> None:
    raise ApiError(Reason.NOT_BUILT, "a hollow node only simulates its containers")
