"""Collect facts about the cluster: control nodes, nodes, join tokens and pods.

`holdfast check` evaluates these facts. A member is a control node, and each is contacted directly.
Objects are read from any control node's cache (`stale=True`), so they are available without a
leader.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api import build_info
from holdfast.api.client import Client
from holdfast.api.client.endpoint import Endpoint, token_listener
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import conditions
from holdfast.api.tls import credentials
from holdfast.cli import access, quorum
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.objects import NOTICE, read_problems
from holdfast.cli.output.problems import format_step
from holdfast.runtime import traits
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.rpc.v1 import cluster_pb2
    from holdfast.api.rpc.v1.planning_pb2 import ProblemDetail

STATUS_TIMEOUT_S, CONNECT_TIMEOUT_S = 3.0, 2.0
AGENT = "holdfast-node"
"""The field manager under which node agents write."""
_RUNTIME_PREFIX = f"{traits.DEFAULT.name}://"


async def collect_cluster(
    scope: CheckScope, timeout_s: float = STATUS_TIMEOUT_S
) -> facts.ClusterFact | None:
    """Collect the state of all members and nodes.

    If there is no kubeconfig, this connects with the credentials of a node agent on this machine.
    """
    endpoint = scope.endpoint or _node_endpoint(scope)
    if endpoint is None:
        return None
    known = facts.ClusterFact(
        client_version=build_info.version(),
        is_installed=not scope.up,
        has_kubeconfig=scope.endpoint is not None,
        is_on_control_node=scope.is_installed and bool(scope.instances_of("control")),
    )
    async with Client.connect(endpoint, others=scope.impersonation) as client:
        try:
            # The other collectors start now, and can keep this process busy past the deadline.
            with tolerating(Reason.TIMEOUT):
                await client.status(STATUS_TIMEOUT_S)
            status = await client.status(timeout_s)
        except ApiError as error:
            rejected = error.reason in (Reason.UNAUTHORIZED, Reason.FORBIDDEN)
            return replace(known, connection_error=error.message, rejected=rejected)
        try:
            nodes, nodes_error = (await client.list("nodes", stale=True)).objects, ""
        except ApiError as error:
            nodes, nodes_error = [], error.message
        problems: dict[str, list[ProblemDetail]] = {}
        health_error = ""
        try:
            if nodes:
                for problem in await read_problems(client, "nodes"):
                    problems.setdefault(problem.object.name, []).append(problem)
        except ApiError as error:
            health_error = error.message
    node_facts = tuple(_node(node, problems.get(node.metadata.name, ())) for node in nodes)
    # `member.peer` is the address at which a member receives Raft messages.
    replicated = any(member.peer for member in status.members)
    probes = (_member(scope, endpoint, member, timeout_s) for member in status.members)
    members = tuple(sorted(await asyncio.gather(*probes), key=lambda member_fact: member_fact.name))
    return replace(
        known,
        members=members,
        nodes=node_facts,
        replicated=replicated,
        nodes_unknown=nodes_error,
        health_unknown=health_error,
    )


def _node_endpoint(scope: CheckScope) -> Endpoint | None:
    for instance in scope.instances_of("node"):
        if credentials.exist(instance.directory / "credentials"):
            return credentials.load(instance.directory / "credentials")
    return None


async def _member(
    scope: CheckScope, endpoint: Endpoint, member: cluster_pb2.Member, timeout_s: float
) -> facts.MemberFact:
    """Collect a control node's state by contacting it at its advertised addresses."""
    matched = member.matched if member.HasField("matched") else None
    member_fact = facts.MemberFact(member.name, member.voter, member.leader, matched=matched)
    async with Client.connect(quorum.member_endpoint(member, endpoint)) as client:
        try:
            await client.status(timeout_s)  # Connect first, so that only the second call is timed.
            sent_at = time.time()
            reply = await client.status(timeout_s)
        except ApiError as error:
            return replace(member_fact, error=error.message)
        received_at, address = time.time(), client.address
    # The host:port addresses to test, each with its purpose for the error message.
    ports = {} if endpoint.on_token_listener else {token_listener(address): "tokens"}
    if scope.instances_of("control") and member.peer:
        ports[member.peer] = "control nodes"
    return replace(
        member_fact,
        version=reply.version,
        ahead_s=_offset_s(reply.clock_ms / 1000, sent_at, received_at) if reply.clock_ms else None,
        closed_ports=tuple(
            [
                f"{host_port.rpartition(':')[2]} ({purpose})"
                for host_port, purpose in ports.items()
                if not await _is_open(host_port)
            ]
        ),
    )


def _offset_s(remote_time: float, sent_at: float, received_at: float) -> float:
    """Return a remote clock's offset from the local clock.

    This is how far `remote_time` lies outside the interval from `sent_at` to
    `received_at`, the local times of the call that returned it.
    """
    return remote_time - min(max(remote_time, sent_at), received_at)


async def _is_open(address: str) -> bool:
    host, _, port = address.rpartition(":")
    with contextlib.suppress(OSError, TimeoutError):
        async with concurrency.timeout(CONNECT_TIMEOUT_S):
            _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
            writer.close()
            return True
    return False


def _node(node: core.Node, problems: Sequence[ProblemDetail]) -> facts.NodeFact:
    by_reason = {problem.reason: problem for problem in problems}
    unready = by_reason.get("Unreachable") or by_reason.get("NotReady")
    # Unlike the dashboard, this check also fails for the conditions that other programs add.
    reported = {"NodeCondition", *(condition.type for condition in node.status.conditions)}
    faults = (item for item in problems if item.state != NOTICE or item.reason in reported)
    runtime = node.status.nodeInfo.containerRuntimeVersion
    # The problems may be missing or lag behind, so the condition counts too.
    is_ready = conditions.is_true(node.status.conditions, "Ready")
    return facts.NodeFact(
        node.metadata.name,
        unready.detail if unready else "" if is_ready else "its condition Ready is not True",
        tuple(fault.detail for fault in faults if fault is not unready),
        "Cordoned" in by_reason,
        node.status.nodeInfo.kubeletVersion,
        runtime.removeprefix(_RUNTIME_PREFIX) if runtime.startswith(_RUNTIME_PREFIX) else "",
        _ahead_s(node) if is_ready else None,
        unreachable="Unreachable" in by_reason,
        fixes=tuple(
            (item.detail, "; or ".join(map(format_step, item.steps)))
            for item in problems
            if item.steps
        ),
    )


def _ahead_s(node: core.Node) -> int | None:
    """Estimate how many seconds a node's clock is ahead of the leader's, or return None.

    This compares the node's heartbeat time with the time at which the server stored that heartbeat.
    """
    heartbeats = [condition.lastHeartbeatTime.seconds for condition in node.status.conditions]
    for entry in node.metadata.managedFields:
        if entry.manager == AGENT and entry.subresource == "status" and heartbeats:
            return max(heartbeats) - entry.time.seconds
    return None


async def collect_tokens(scope: CheckScope) -> facts.TokensFact | None:
    """Collect the valid join tokens."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        join_tokens = await access.list_tokens(client)
    now = time.time()
    return facts.TokensFact(
        tuple(
            facts.TokenFact(token.id, token.expires_at_s - now, token.control, token.uses_left)
            for token in join_tokens
        )
    )


async def collect_pods(scope: CheckScope) -> facts.PodsFact | None:
    """Collect each pod's privileged containers and writable hostPath volumes."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        all_pods = (await client.list("pods", stale=True)).objects
    return facts.PodsFact(tuple(_pod(pod) for pod in all_pods))


def _pod(pod: core.Pod) -> facts.PodFact:
    containers = (*pod.spec.initContainers, *pod.spec.containers)
    writable_mounts = {
        item.name
        for container in containers
        for item in container.volumeMounts
        if not item.readOnly
    }
    return facts.PodFact(
        pod.metadata.namespace,
        pod.metadata.name,
        tuple(item.name for item in containers if item.securityContext.privileged),
        tuple(
            volume.volumeSource.hostPath.path
            for volume in pod.spec.volumes
            if volume.volumeSource.HasField("hostPath") and volume.name in writable_mounts
        ),
    )
