"""Scenarios on a real node, with a control node, an agent and containerd in one network namespace.

A scenario is an integration test written as an async function that takes the cluster as `world`.
Scenarios run inside the namespace as a program, because gRPC's threads cannot be moved into a
namespace: `python -m tests.integration.node.scenarios DIR NAME…`. The arguments run
concurrently, and scenarios that one argument joins with commas run in turn.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1 import sessions_pb2, sessions_pb2_grpc
from holdfast.runtime import containerd
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.images import archive
from holdfast.runtime.interface import SandboxSpec
from tests.integration.node import (
    bandwidth,
    first_requests,
    interactive,
    lifecycle,
    mishaps,
    network_repair,
    probe_hosts,
    pulling,
    self_fencing,
    shutdown,
    start_failures,
    static_pods,
    workloads,
)
from tests.integration.node.harness import SLEEP, ScenarioCluster, container, pod, ready
from tests.support.busybox import static_busybox


async def life(world: ScenarioCluster) -> None:
    """A pod that uses many features runs, and leaves nothing behind when it is deleted."""
    for tree in (
        {"kind": "ConfigMap", "metadata": {"name": "cfg"}, "data": {"greeting": "hello"}},
        {"kind": "Secret", "metadata": {"name": "sec"}, "data": {"password": "aHVudGVyMg=="}},
    ):
        tree["metadata"]["namespace"] = "default"  # type: ignore[index]
        await world.create({"apiVersion": "v1", **tree})
    mounts = [
        {"name": "data", "mountPath": "/data"},
        {"name": "cfg", "mountPath": "/cfg"},
        {"name": "sec", "mountPath": "/sec", "readOnly": True},
        {"name": "mem", "mountPath": "/mem"},
    ]
    script = (
        "echo $BOTH $password; cat /data/x /cfg/greeting; grep -c tmpfs /proc/mounts; hostname;"
        f"grep nameserver /etc/resolv.conf; {SLEEP}"
    )
    env = [
        {
            "name": "GREETING",
            "valueFrom": {"configMapKeyRef": {"name": "cfg", "key": "greeting"}},
        },
        {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        {"name": "BOTH", "value": "$(GREETING)-$(IP)"},
    ]
    main = container(
        script=script,
        env=env,
        envFrom=[{"secretRef": {"name": "sec"}}],
        volumeMounts=mounts,
        resources={"requests": {"cpu": "100m"}, "limits": {"cpu": "500m", "memory": "64Mi"}},
    )
    web = container(
        "web",
        readinessProbe={"httpGet": {"path": "/", "port": 8080}},
        livenessProbe={"exec": {"command": ["true"]}, "periodSeconds": 1, "timeoutSeconds": 60},
    )
    init = container("init", "echo from init > /data/x", volumeMounts=mounts[:1])
    volumes = [
        {"name": "data", "emptyDir": {}},
        {"name": "mem", "emptyDir": {"medium": "Memory"}},
        {"name": "cfg", "configMap": {"name": "cfg"}},
        {"name": "sec", "secret": {"secretName": "sec"}},
    ]
    await world.create(pod("full", main, web, initContainers=[init], volumes=volumes))
    current = await world.wait_for_pod("full", ready, "ready")
    text = await world.wait_for_stdout(current, "nameserver")
    for wanted in (
        f"hello-{current.status.podIP} hunter2",
        "from init",
        "full",
        "nameserver 10.96.0.10",
    ):
        assert wanted in text, text
    shares = world.cpu_shares(current)  # 100m is 102 shares. Without cgroup v1, the result is "".
    assert shares in ("102", ""), shares
    await world.wait_for_event("full", "", reason="Started")
    await world.client.delete("pods", "full", "default")
    await world.wait_deleted("full")
    leftovers = world.leftovers(current)
    assert not leftovers, leftovers


async def streams(world: ScenarioCluster) -> None:
    """Logs and exec work over the streams that the agent opens to the control node."""
    script = f"echo one; echo two >&2; sleep 1; echo three; {SLEEP}"
    await world.create(pod("talks", container(script=script)))
    await world.wait_for_pod("talks", ready, "ready")
    stub: Any = sessions_pb2_grpc.PodsStub(world.client.channel)

    async def logs(**options: Any) -> AsyncIterator[bytes]:
        request = sessions_pb2.LogsRequest(namespace="default", pod="talks", **options)
        async for frame in stub.Logs(request):
            assert not frame.error, frame
            yield frame.data

    text = b""
    async for piece in logs(follow=True):
        text += piece
        if text.count(b"\n") >= 3:
            break
    # Standard output and standard error are separate pipes, so their order can vary.
    assert sorted(text.splitlines()) == [b"one", b"three", b"two"]
    last_line = text.splitlines(keepends=True)[-1]
    assert b"".join([piece async for piece in logs(tail_lines=1)]) == last_line

    async def execute(command: list[str], *, tty: bool = False, typed: bytes = b"") -> Any:
        request = sessions_pb2.ExecRequest(
            namespace="default", pod="talks", command=command, stdin=bool(typed), tty=tty
        )
        call = stub.Exec()
        await call.write(sessions_pb2.ExecMessage(request=request))
        size = sessions_pb2.TerminalSize(columns=77, rows=33)
        if tty:
            resize = sessions_pb2.Frame(resize=size)
            await call.write(sessions_pb2.ExecMessage(frame=resize))
        if typed:
            frame = sessions_pb2.Frame(channel=sessions_pb2.STDIN, data=typed)
            await call.write(sessions_pb2.ExecMessage(frame=frame))
        output, code = b"", None
        async for frame in call:
            output += frame.data
            if frame.HasField("exit_code"):
                code = frame.exit_code
        return output, code

    assert await execute(["sh", "-c", "echo hi; exit 5"]) == (b"hi\n", 5)
    output, code = await execute(["sh", "-c", "read x; echo got $x"], typed=b"it\n")
    assert (output, code) == (b"got it\n", 0)
    typed = b"until stty size | grep '^33 7[7]'; do sleep 0.1; done; exit 4\n"
    output, code = await execute(["sh"], tty=True, typed=typed)
    assert code == 4
    assert b"33 77" in output, output
    for delay_s in (0.005, 0.01, 0.02, 0.04, 0.08):  # Clients leave while their terminals start.
        request = sessions_pb2.ExecRequest(
            namespace="default", pod="talks", command=["sh"], stdin=True, tty=True
        )
        call = stub.Exec()
        await call.write(sessions_pb2.ExecMessage(request=request))
        await asyncio.sleep(delay_s)
        call.cancel()
    assert (await execute(["sh"], tty=True, typed=b"exit 6\n"))[1] == 6


async def surroundings(world: ScenarioCluster) -> None:
    """A container sees the expected hostname, network, user and volumes."""
    await _check_host_network(world)
    await _check_users_and_volumes(world)


async def _check_host_network(world: ScenarioCluster) -> None:
    script = "hostname; cat /etc/hostname; cat /etc/resolv.conf /etc/hosts; exec /serve"
    main = container(
        script=script,
        ports=[{"containerPort": 8080}],
        readinessProbe={"httpGet": {"path": "/", "port": 8080}},
    )
    host_network_spec = {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"}
    await world.create(pod("host", main, **host_network_spec))
    current = await world.wait_for_pod("host", ready, "ready")
    assert current.status.podIP == current.status.hostIP != ""
    hosts = await asyncio.to_thread(Path("/etc/hosts").read_text)
    text = await world.wait_for_stdout(current, hosts)
    name = os.uname().nodename
    assert text.startswith(f"{name}\n{name}\n"), text
    assert "nameserver 10.96.0.10\n" in text, text
    await world.create(pod("second", main, **host_network_spec))

    def has_port_conflict(current: core.Pod) -> bool:
        return any(
            c.type == "PodScheduled" and "port" in c.message for c in current.status.conditions
        )

    await world.wait_for_pod("second", has_port_conflict, "unschedulable because of its host port")


async def _check_users_and_volumes(world: ScenarioCluster) -> None:
    image = await _import_non_root_image(world)
    for kind, data in (("ConfigMap", "data"), ("Secret", "stringData")):
        tree = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "set"}, data: {"key": "v"}}
        await world.create(tree)
    script = (
        "id -u; id -g; id -G; cat /cfg/key /sec/key; touch /cfg/x || touch /sec/x || echo fixed"
    )
    mounts = [{"name": "cfg", "mountPath": "/cfg"}, {"name": "sec", "mountPath": "/sec"}]
    volumes = [
        {"name": "cfg", "configMap": {"name": "set"}},
        {"name": "sec", "secret": {"secretName": "set", "defaultMode": 0o444}},
    ]
    for name, context, ids in (
        ("user", {}, "1000\n1000\n1000 50\n"),
        ("group", {"runAsGroup": 3000}, "1000\n3000\n3000 50\n"),
        ("root", {"runAsUser": 0, "supplementalGroups": [4000]}, "0\n0\n0 10 4000\n"),
    ):
        main = {**container(script=script, volumeMounts=mounts), "image": image}
        spec = {"securityContext": context, "restartPolicy": "Never", "volumes": volumes}
        await world.create(pod(name, main, **spec))
        current = await world.wait_for_pod(
            name, lambda p: p.status.phase == "Succeeded", "finished"
        )
        text = world.stdout(current)
        assert text.startswith(ids), text
        assert "vv" in text, text
        assert text.endswith("fixed\n"), text


async def _import_non_root_image(world: ScenarioCluster) -> str:
    """Import an image that runs as a non-root user. That user and root each have an extra group."""
    name = "localhost/user:1"
    busybox = await asyncio.to_thread(static_busybox().read_bytes)
    entries = [
        archive.LayerEntry("bin/busybox", busybox, 0o755),
        *(
            archive.LayerEntry(f"bin/{applet}", link="busybox")
            for applet in ("sh", "id", "cat", "touch")
        ),
        archive.LayerEntry("etc/passwd", b"root:x:0:0::/:/bin/sh\napp:x:1000:1000::/:/bin/sh\n"),
        archive.LayerEntry(
            "etc/group", b"root:x:0:\nwheel:x:10:root\nstaff:x:50:app\napp:x:1000:\n"
        ),
    ]
    path = world.directory / "user.tar"
    path.write_bytes(
        archive.build(name, entries, archive.ImageConfig(["sh"], {"PATH": "/bin"}, user="app"))
    )
    await containerd.import_image(world.socket, path)
    return name


async def leaving(world: ScenarioCluster) -> None:
    """The agent's `--cleanup` removes its pods and their resources, but keeps foreign sandboxes."""
    runtime = CriRuntime(world.socket)
    other = await runtime.run_sandbox(SandboxSpec("other", "x", "x", 0, host_network=True))
    memory = {"name": "m", "emptyDir": {"medium": "Memory"}}
    main = container(
        ports=[{"containerPort": 8080, "hostPort": 8088}],
        volumeMounts=[{"name": "m", "mountPath": "/m"}],
    )
    await world.create(pod("stays", main, volumes=[memory]))
    current = await world.wait_for_pod("stays", ready, "ready")
    agent = world.processes["agent"]
    agent.terminate()
    await asyncio.to_thread(agent.wait)
    for _ in range(2):  # The second run finds nothing, and still succeeds.
        command = [*world.agent_command(), "--cleanup"]
        result = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
        assert result.returncode == 0, result.stderr
    assert not world.leftovers(current)
    assert [sandbox.id for sandbox in await runtime.list_sandboxes()] == [other]
    await runtime.close()
    links = await asyncio.to_thread(subprocess.check_output, ["ip", "link"])
    assert b"hf0" not in links
    rules = await asyncio.to_thread(subprocess.check_output, ["iptables-save", "-t", "nat"])
    assert b"8088" not in rules


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (
        *(life, streams, surroundings, leaving),
        *bandwidth.SCENARIOS,
        *network_repair.SCENARIOS,
        *mishaps.SCENARIOS,
        *first_requests.SCENARIOS,
        *interactive.SCENARIOS,
        *probe_hosts.SCENARIOS,
        *pulling.SCENARIOS,
        *lifecycle.SCENARIOS,
        *self_fencing.SCENARIOS,
        *shutdown.SCENARIOS,
        *start_failures.SCENARIOS,
        *static_pods.SCENARIOS,
        *workloads.SCENARIOS,
    )
}


Scenario = Callable[[ScenarioCluster], Awaitable[None]]


async def main(directory: Path, names: list[str], scenarios: Mapping[str, Scenario]) -> None:
    """Run the named scenarios on a new cluster."""
    await run_on_cluster(ScenarioCluster(directory), names, scenarios)


async def run_on_cluster(
    world: ScenarioCluster, names: list[str], scenarios: Mapping[str, Scenario]
) -> None:
    """Start the cluster, run the named scenarios concurrently, and stop the cluster."""

    async def run_in_turn(joined: str) -> None:
        for name in joined.split(","):
            await scenarios[name](world)

    try:
        async with asyncio.timeout(240):
            await world.start()
            async with asyncio.TaskGroup() as group:
                for name in names:
                    group.create_task(run_in_turn(name), name=name)
    finally:
        with contextlib.suppress(AttributeError):  # There is no client if the start failed.
            await world.stop()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), sys.argv[2:], SCENARIOS))
