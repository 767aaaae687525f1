"""The features serve every request that the agent's core does not."""

from holdfast.api.rpc.v1.sessions_pb2 import Ticket
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeTask
from holdfast.node.agent.agent import NodeAgent
from holdfast.node.extensions import node_hooks
from holdfast.node.nodestatus import NodeDescription
from tests.node.agent.harness import AgentHarness

CORE_REQUESTS = {"logs", "exec", "attach", "port_forward", "driver", "image_import", "metrics"}


async def test_every_request_of_a_ticket_has_a_handler(tmp_path):
    harness, node = AgentHarness(tmp_path), NodeDescription("node-1", "192.0.2.1", {}, {})
    agent = NodeAgent(harness.tools, node, None, harness.timers, tmp_path / "proxies.sock")
    requests = {field.name for field in Ticket.DESCRIPTOR.oneofs_by_name["request"].fields}
    assert agent._parts.performers.keys() == requests - CORE_REQUESTS
    assert agent.stats.history is not None
    await agent._parts.on_stop.aclose()


def test_every_action_of_a_volume_task_can_be_imported():
    for field in VolumeTask.DESCRIPTOR.oneofs_by_name["action"].fields:
        assert callable(node_hooks().volume_action(field.name)), field.name
