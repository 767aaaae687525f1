"""Test NetworkPolicy updates between a leader, proxies and node agents, over real gRPC streams.

The agent's `PolicyGate` delays a pod's first container until the proxies have applied its policies.
"""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest

from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import Reason
from holdfast.api.identity import for_node
from holdfast.api.objects import readiness
from holdfast.api.objects.network_policy import RESOURCE
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.api.rpc.v1.policies_pb2_grpc import PoliciesStub
from holdfast.control.features.networkpolicy import distributor, proxies
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.sessions import liveness
from holdfast.node.agent import policy_gate
from holdfast.node.machine import events
from holdfast.node.machine.pod import PodMachine
from holdfast.node.uplink.session import SessionHooks, SessionIdentity, UplinkSession
from tests.control.sessions.conftest import ADMIN, stream_error
from tests.features.networkpolicy.model import pod, policy
from tests.support.async_waiting import until

TIMEOUT_S = 60.0
FROM_ALL = [{"from": [{"podSelector": {}}]}]
"""Ingress rules that allow every pod in the policy's namespace."""


async def cancel(task):
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def ready_node(name):
    conditions = [{"type": "Ready", "status": "True"}]
    return core.Node(metadata={"name": name}, status={"conditions": conditions})


class PolicyCluster:
    """Acts as the API users, and as the proxies and agents of two nodes, for a real leader."""

    def __init__(self, control, stack):
        self.control, self._stack = control, stack

    async def write(self, verb, resource, message, subresource="", caller=ADMIN):
        meta = message.metadata
        body = None if verb is IntentVerb.DELETE else message
        intent = Intent(verb, resource, meta.namespace, meta.name, body, subresource)
        [outcome] = await self.control.registry.commit([intent], caller)
        assert not isinstance(outcome, Exception), outcome

    async def add_pod(self, name, node, address):
        message = pod(name, node, address, app=name)
        message.spec.automountServiceAccountToken = False
        await self.write(IntentVerb.CREATE, "pods", message)
        await self.write(IntentVerb.UPDATE, "pods", message, "status")
        message.metadata.resourceVersion = str(self.control.server.cache.revision)
        return message

    async def isolate_db(self):
        """Create the pod "db" on n1 and a policy that selects it. Return the policy."""
        await self.add_pod("db", "n1", "10.0.1.1")
        db = policy("db", podSelector={"matchLabels": {"app": "db"}}, ingress=FROM_ALL)
        await self.write(IntentVerb.CREATE, RESOURCE, db)
        return db

    async def proxy(self, node):
        """Open a node's stream, and acknowledge the first update."""
        channel = self.control.connection(self.control.node_credentials(node))
        call = PoliciesStub(await self._stack.enter_async_context(channel)).Enforce()
        await call.write(wire.PolicyReport())
        first = await call.read()
        assert first.complete
        await call.write(wire.PolicyReport(applied_revision=first.revision))
        return call

    async def agent(self, node):
        """Open an agent session for a node, and return its `gate` and its `session`."""
        client = Client.connect(self.control.node_credentials(node))
        await self._stack.enter_async_context(client)
        gate = policy_gate.PolicyGate(
            lambda check: session.check_policies(check), asyncio.get_running_loop().time
        )
        identity, hooks = SessionIdentity(node, "b", "v"), SessionHooks(policies=gate.set_status)
        session = UplinkSession(client, identity, lambda: None, lambda _: None, hooks)
        self._stack.push_async_callback(cancel, asyncio.create_task(session.run()))
        await until(lambda: session.connected)
        return SimpleNamespace(gate=gate, session=session)

    def start(self, agent, message):
        """Make the pod `message` wait at the gate. Return the task and its list of wait reasons."""
        machine, reasons = PodMachine(message, 0.0), []
        machine.require_policies()
        machine.handle(events.PodChanged(message), 0.0)
        machine.handle(events.SandboxStarted(0, "sandbox", message.status.podIP), 0.0)
        [instruction] = machine.handle(events.ImageReady("main", "", False), 0.0)[1:]
        task = asyncio.create_task(agent.gate.wait(machine, *instruction, reasons.append))
        self._stack.push_async_callback(cancel, task)
        return task, reasons


@pytest.fixture
async def cluster(control, monkeypatch):
    monkeypatch.setattr(distributor, "CONDITIONS_EVERY_S", 0.01)
    monkeypatch.setattr(distributor, "CHECK_S", 0.05)
    monkeypatch.setattr(policy_gate, "RETRY_S", 0.02)
    monkeypatch.setattr(policy_gate, "PROXY_START_S", 0.0)
    monkeypatch.setattr(policy_gate, "CONFIRM_S", TIMEOUT_S)
    # No node may be declared lost, however slowly the test runs.
    monkeypatch.setattr(liveness, "GRACE_S", 1000.0)
    monkeypatch.setattr(liveness, "INTERVALS_SILENT", 1000.0)
    monkeypatch.setattr("holdfast.node.uplink.session.SILENT_S_MIN", 1000.0)
    monkeypatch.setattr(proxies, "LIMIT_S", TIMEOUT_S)
    monkeypatch.setattr(proxies, "SLOW_LIMIT_S", 10 * TIMEOUT_S)
    async with AsyncExitStack() as stack:
        for node in ("n1", "n2"):
            await control.create("nodes", ready_node(node))
        yield PolicyCluster(control, stack)


async def acknowledge(call):
    """Read the next update from a proxy's stream, report it as applied, and return it."""
    update = await call.read()
    await call.write(wire.PolicyReport(applied_revision=update.revision))
    return update


async def test_only_nodes_receive_rules(control):
    async with control.connection(control.server.admin()) as channel:
        assert (await stream_error(PoliciesStub(channel).Enforce())).reason is Reason.FORBIDDEN


async def test_a_stream_follows_the_policies_until_it_is_replaced_or_the_term_ends(cluster):
    call = await cluster.proxy("n1")
    db = await cluster.isolate_db()
    update = await call.read()
    assert (update.complete, update.active, update.policies[0].name) == (True, True, "default/db")
    await cluster.write(IntentVerb.DELETE, RESOURCE, db)
    update = await call.read()
    assert update == wire.PolicyUpdate(revision=update.revision, complete=True)
    replacement = await cluster.proxy("n1")
    assert (await stream_error(call)).reason is Reason.CONFLICT
    await cluster.control.end_term()
    assert (await stream_error(replacement)).reason is Reason.NOT_LEADER


async def test_without_policies_a_pod_does_not_wait(cluster):
    agent = await cluster.agent("n2")
    agent.gate.proxy_connected()
    task, reasons = cluster.start(agent, await cluster.add_pod("web", "n2", "10.0.2.1"))
    await task
    assert not reasons


@pytest.mark.parametrize("last", ["n1", "n2"])
async def test_a_pod_waits_for_its_own_proxy_and_for_its_peers(cluster, last):
    """`last` is the node whose proxy is the last to acknowledge the update."""
    agent = await cluster.agent("n2")
    await cluster.isolate_db()
    calls = {node: await cluster.proxy(node) for node in ("n1", "n2")}
    task, reasons = cluster.start(agent, await cluster.add_pod("web", "n2", "10.0.2.1"))
    slow = calls.pop(last)
    await acknowledge(*calls.values())
    update = await slow.read()
    await until(lambda: reasons)
    await asyncio.sleep(0.1)  # A longer pause cannot make this fail.
    assert not task.done()
    await slow.write(wire.PolicyReport(applied_revision=update.revision))
    await task


@pytest.mark.parametrize("slow", ["n1", "n2"])
async def test_a_pod_waits_for_a_slow_proxy_but_not_for_later_changes(cluster, monkeypatch, slow):
    monkeypatch.setattr(proxies, "LIMIT_S", 0.0)
    agents = {node: await cluster.agent(node) for node in ("n1", "n2")}
    agents["n2"].gate.proxy_connected()
    await cluster.isolate_db()
    calls = {node: await cluster.proxy(node) for node in agents}
    task, reasons = cluster.start(agents["n2"], await cluster.add_pod("web", "n2", "10.0.2.1"))
    call = calls.pop(slow)
    await acknowledge(*calls.values())
    await call.read()
    culprit = "the netproxy of node n1" if slow == "n1" else "the node's netproxy"
    await until(lambda: task.done() or f"{culprit} has not applied" in "".join(reasons))
    assert not task.done()
    updates = []
    for number in (2, 3):
        await cluster.add_pod(f"later-{number}", "n2", f"10.0.2.{number}")
        updates.append(await call.read())
    checks = len(reasons)
    await until(lambda: len(reasons) >= checks + 2)
    await call.write(wire.PolicyReport(applied_revision=updates[0].revision))
    await until(task.done)
    task.result()


@pytest.mark.parametrize("failure", ["dead node", "proxy down", "proxy hangs"])
async def test_a_failed_peer_does_not_block_a_pod(cluster, monkeypatch, failure):
    """The pod's own node has no proxy, which does not block it either."""
    monkeypatch.setattr(proxies, "LIMIT_S", 0.05)
    if failure == "proxy hangs":
        monkeypatch.setattr(proxies, "SLOW_LIMIT_S", 0.1)
    if failure != "dead node":
        await cluster.agent("n1")
    await cluster.isolate_db()
    call = await cluster.proxy("n1")
    if failure == "proxy down":
        call.cancel()
    agent = await cluster.agent("n2")
    task, reasons = cluster.start(agent, await cluster.add_pod("web", "n2", "10.0.2.1"))
    await until(task.done)
    task.result()
    assert reasons[0] == policy_gate.WAITING


async def test_a_pod_waits_through_a_leader_change_for_a_proxy_that_is_down(cluster):
    await cluster.write(IntentVerb.CREATE, RESOURCE, policy("all"))
    agent = await cluster.agent("n2")
    agent.gate.proxy_connected()
    task, reasons = cluster.start(agent, await cluster.add_pod("web", "n2", "10.0.2.1"))
    await until(lambda: any("netproxy is not connected" in reason for reason in reasons))
    await cluster.control.end_term()
    await until(lambda: "node is not connected" in reasons[-1])
    cluster.control.begin_term()
    await until(lambda: "netproxy is not connected" in reasons[-1])
    await cluster.proxy("n2")
    await task


async def test_a_node_is_not_ready_while_its_proxy_reports_a_problem(cluster):
    control = cluster.control
    await cluster.isolate_db()
    calls = [await cluster.proxy(node) for node in ("n2", "n1")]
    for call in calls:
        await call.write(wire.PolicyReport(problem="br_netfilter is missing"))
    await until(lambda: readiness.cannot_enforce_policy(control.node("n1")))
    assert control.node("n1").status.conditions[0].message.endswith("br_netfilter is missing")
    assert readiness.node_ready(control.node("n2")), "no policy selects a pod of n2"
    await cluster.write(IntentVerb.UPDATE, "nodes", ready_node("n1"), "status", for_node("n1"))
    assert readiness.cannot_enforce_policy(control.node("n1")), "the agent does not clear it"
    await calls[1].write(wire.PolicyReport())
    await until(lambda: readiness.node_ready(control.node("n1")))


async def test_a_node_is_not_ready_while_its_proxy_asks_for_no_rules(cluster, monkeypatch):
    monkeypatch.setattr(distributor, "CONNECT_S", 0.0)
    await cluster.isolate_db()
    # The agent reports a running proxy. One that opens no policy stream cannot enforce policy.
    (await cluster.agent("n1")).session.applied(1)
    await until(lambda: readiness.cannot_enforce_policy(cluster.control.node("n1")))
    await cluster.proxy("n1")
    await until(lambda: readiness.node_ready(cluster.control.node("n1")))


async def test_a_denied_connection_becomes_an_event(cluster):
    await cluster.isolate_db()
    call = await cluster.proxy("n1")
    denied = {"source": "192.0.2.1", "destination": "10.0.1.1", "protocol": "TCP", "port": 5432}
    await call.write(wire.PolicyReport(denied=[denied]))
    await until(lambda: cluster.control.events)
    assert "192.0.2.1 to pod default/db on TCP port 5432" in cluster.control.events[0].info.message
