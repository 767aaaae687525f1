"""A scenario in which another program removes what the CNI plugins have set up."""

from __future__ import annotations

import asyncio
import socket

from holdfast.node.agent.network_repair import NETWORK_RESTORED
from tests.integration.node.harness import ScenarioCluster, container, pod, ready, until
from tests.machines.light.containers import BRIDGE
from tests.machines.namespaces import command

PORT = 8089
DAMAGE = (
    "nft flush ruleset; iptables -t nat -F",
    "iptables -t nat -F OUTPUT",
    "iptables -t nat -F CNI-HOSTPORT-DNAT",
    f"ip route flush dev {BRIDGE}",
    f"ip address flush dev {BRIDGE}",
    f"ip link set {BRIDGE} down",
    f"ip link delete {BRIDGE}",
)


async def _shell(script: str) -> str:
    return await asyncio.to_thread(command, "sh", "-ec", script)


async def _restored(world: ScenarioCluster) -> str:
    events = (await world.client.list("events", "default")).objects
    return "\n".join(
        event.message
        for event in events
        if (event.involvedObject.kind, event.reason) == ("Node", NETWORK_RESTORED)
    )


async def network_repair(world: ScenarioCluster) -> None:
    """Host ports and the bridge return with an Event, but not the ports of pods that have ended."""
    for name, port, script in (("kept", PORT, ""), ("deleted", 8090, ""), ("ended", 8091, "true")):
        ports = [{"containerPort": 8080, "hostPort": port, "protocol": p} for p in ("TCP", "UDP")]
        await world.create(pod(name, container(script=script, ports=ports), restartPolicy="Never"))
    kept = await world.wait_for_pod("kept", ready, "ready")
    gateway = kept.status.podIP.rpartition(".")[0] + ".1"
    await world.wait_for_pod("deleted", ready, "ready")
    await world.client.delete("pods", "deleted", "default")
    await world.wait_deleted("deleted")

    async def answers() -> bool:
        with socket.socket() as client:
            client.settimeout(0.2)
            return await asyncio.to_thread(client.connect_ex, (gateway, PORT)) == 0

    async def has_only_kept_port() -> bool:
        rules = await _shell("iptables-save -t nat")
        return "--dport 8090" not in rules and "--dport 8091" not in rules

    async def has_events() -> bool:
        text = await _restored(world)
        return f"host port {PORT}/TCP, host port {PORT}/UDP" in text and "link veth" in text

    await world.wait_for_pod("ended", lambda it: it.status.phase == "Succeeded", "finished")
    await until(has_only_kept_port, "the other pods' rules to go")
    await until(answers, "the host port to answer")
    assert not await _restored(world)
    for script in DAMAGE:
        await _shell(script)
        await until(answers, f"the host port to answer after: {script}")
    await until(has_events, "the Events")
    agent = world.processes["agent"]
    agent.terminate()
    await asyncio.to_thread(agent.wait)
    await _shell(DAMAGE[0])
    world.start_agent()
    await until(answers, "a new agent to restore rules that it has never seen")
    assert await has_only_kept_port()
    await world.create(pod("cut", container()))
    address = (await world.wait_for_pod("cut", ready, "ready")).status.podIP
    await _shell(
        f"ip link delete $(ip -o link show master {BRIDGE} | grep -o 'veth[^@]*' | tail -1)"
    )
    await world.wait_for_pod(
        "cut", lambda it: ready(it) and it.status.podIP != address, "ready in a new sandbox"
    )
    for name in ("kept", "ended", "cut"):
        await world.client.delete("pods", name, "default")
        await world.wait_deleted(name)
    assert f"--dport {PORT}" not in await _shell("iptables-save -t nat")


SCENARIOS = (network_repair,)
