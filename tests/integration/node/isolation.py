"""Scenarios that check from inside containers what is isolated and what is shared.

Each scenario is an integration test that takes a one-node cluster with real containers as `world`.
They run as a program: `python -m tests.integration.node.isolation DIR NAME…`.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from tests.integration.node import scenarios
from tests.integration.node.harness import SLEEP, ScenarioCluster, container, pod, ready, until


async def confinement(world: ScenarioCluster) -> None:
    """User and groups, seccomp profiles, sysctls and fsGroup take effect."""
    profile = {"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}
    ]}  # fmt: skip
    profiles = world.node_directory / "seccomp"
    profiles.mkdir()
    (profiles / "no-mkdir.json").write_text(json.dumps(profile))
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key"}}
    await world.create({**secret, "stringData": {"key": "opened"}})
    script = (
        "grep Seccomp: /proc/self/status; mkdir /tmp/x 2>/dev/null && echo made || echo refused;"
        " cat /proc/sys/net/ipv4/ip_unprivileged_port_start; id -G; cat /key/key; echo;"
        " echo a > /data/file; stat -c '%g %a' /data /data/file"
    )
    volumes = [
        {"name": "data", "emptyDir": {}},
        {"name": "key", "secret": {"secretName": "key", "defaultMode": 0o400}},
    ]
    mounts = [{"name": "data", "mountPath": "/data"}, {"name": "key", "mountPath": "/key"}]
    context = {
        "runAsUser": 1000,
        "runAsGroup": 1000,
        "fsGroup": 2000,
        "supplementalGroups": [3000],
        "seccompProfile": {"type": "Localhost", "localhostProfile": "no-mkdir.json"},
        "sysctls": [{"name": "net.ipv4.ip_unprivileged_port_start", "value": "80"}],
    }
    unconfined = {"securityContext": {"seccompProfile": {"type": "Unconfined"}}}
    main = container(script=script, volumeMounts=mounts)
    await world.create(
        pod(
            "confined",
            main,
            container("free", script, volumeMounts=mounts, **unconfined),
            securityContext=context,
            volumes=volumes,
            restartPolicy="Never",
        )
    )
    current = await world.wait_for_pod(
        "confined", lambda p: p.status.phase == "Succeeded", "finished"
    )
    expected = "80\n1000 2000 3000\nopened\n2000 2777\n2000 644\n"
    assert world.stdout(current) == "Seccomp:\t2\nrefused\n" + expected
    assert world.stdout(current, "free") == "Seccomp:\t0\nmade\n" + expected


async def refusals(world: ScenarioCluster) -> None:
    """A pod that needs a feature that the node lacks fails with the reason."""
    somaxconn = {"sysctls": [{"name": "net.core.somaxconn", "value": "1024"}]}
    cases = {
        "sysctl": (somaxconn, "SysctlForbidden", '"net.core.somaxconn" not allowlisted'),
        "groups": ({"supplementalGroupsPolicy": "Strict"}, "SupplementalGroupsPolicy", "Strict"),
    }
    if not await asyncio.to_thread(Path("/sys/kernel/security/apparmor").exists):
        profile = {"appArmorProfile": {"type": "RuntimeDefault"}}
        cases["apparmor"] = (profile, "AppArmor", "AppArmor is not enabled on the host")
    for name, (context, reason, message) in cases.items():
        await world.create(pod(name, container(), securityContext=context))
        current = await world.wait_for_pod(name, lambda p: p.status.phase == "Failed", "refused")
        assert current.status.reason.startswith(reason), current.status
        assert message in current.status.message, current.status
        await world.client.delete("pods", name, "default")
        await world.wait_deleted(name)


async def sharing(world: ScenarioCluster) -> None:
    """Containers share the network, UTS and IPC namespaces, PID on request, and never mounts."""
    kinds = ("net", "uts", "ipc", "pid", "mnt")
    script = f"for n in {' '.join(kinds)}; do readlink /proc/self/ns/$n; done; {SLEEP}"
    containers = (container("a", script), container("b", script))
    host_namespaces = [
        await asyncio.to_thread(os.readlink, f"/proc/self/ns/{kind}") for kind in kinds
    ]

    async def inspect_pod(name: str, **spec: object) -> tuple[core.Pod, list[str], list[str]]:
        """Run a pod, and return it with the namespace IDs of each of its two containers."""
        await world.create(pod(name, *containers, **spec))
        current = await world.wait_for_pod(name, ready, "ready")

        async def has_output() -> bool:
            """Return whether both containers have printed all their namespace IDs."""
            return all(
                len(world.stdout(current, container_name).split()) == len(kinds)
                for container_name in "ab"
            )

        await until(has_output, f"{name} to print all its namespace IDs")
        return current, *(world.stdout(current, container_name).split() for container_name in "ab")

    def shared(first: list[str], other: list[str]) -> list[str]:
        return [kind for kind, x, y in zip(kinds, first, other, strict=True) if x == y]

    _, a, b = await inspect_pod("plain")
    assert shared(a, b) == ["net", "uts", "ipc"]
    assert shared(a, host_namespaces) == []
    _, a, b = await inspect_pod("together", shareProcessNamespace=True)
    assert shared(a, b) == ["net", "uts", "ipc", "pid"]
    assert shared(a, host_namespaces) == []
    _, a, b = await inspect_pod("outside", hostPID=True, hostIPC=True)
    assert shared(a, host_namespaces) == ["ipc", "pid"]
    assert shared(a, b) == ["net", "uts", "ipc", "pid"]


async def joining(world: ScenarioCluster) -> None:
    """An ephemeral container sees the processes of its target, and runs once."""
    sleeps = {"exec": {"command": ["sh", "-c", "ps | grep ' sleep 4321$'"]}, "timeoutSeconds": 60}
    web = container("web", f"sleep 4321 & {SLEEP}", readinessProbe=sleeps)
    await world.create(pod("joined", web, container("other")))
    await world.wait_for_pod("joined", ready, "ready")
    ephemeral_containers = [
        container("sees", "ps | grep -c ' sleep 4321$'; exit 3", targetContainerName="web"),
        container("alone", "ps | grep -c ' sleep 4321$'"),
    ]
    patch = json.dumps({"spec": {"ephemeralContainers": ephemeral_containers}}).encode()
    pod_key = ("pods", "joined", "default")
    await world.client.patch(*pod_key, "strategic", patch, subresource="ephemeralcontainers")

    def terminated(current: core.Pod) -> bool:
        """Return whether both ephemeral containers have terminated."""
        states = [status.state for status in current.status.ephemeralContainerStatuses]
        return len(states) == 2 and all(state.HasField("terminated") for state in states)

    current = await world.wait_for_pod("joined", terminated, "done with its ephemeral containers")
    assert world.stdout(current, "sees") == "1\n"
    assert world.stdout(current, "alone") == "0\n"
    assert current.status.ephemeralContainerStatuses[0].state.terminated.exitCode == 3
    assert ready(current)


async def naming(world: ScenarioCluster) -> None:
    """The pod's hostname, host aliases and DNS configuration take effect."""
    spec = {
        "hostname": "db-0",
        "subdomain": "db",
        "setHostnameAsFQDN": True,
        "hostAliases": [{"ip": "192.0.2.9", "hostnames": ["one.example", "two"]}],
        "dnsPolicy": "None",
        "dnsConfig": {
            "nameservers": ["192.0.2.53"],
            "searches": ["_a.example"],
            "options": [{"name": "ndots", "value": "2"}, {"name": "edns0"}],
        },
    }
    script = "hostname; cat /etc/resolv.conf; tail -n 1 /etc/hosts"
    await world.create(pod("named", container(script=script), restartPolicy="Never", **spec))
    current = await world.wait_for_pod("named", lambda p: p.status.phase == "Succeeded", "finished")
    assert world.stdout(current).splitlines() == [
        "db-0.db.default.svc.cluster.local",
        "search _a.example",
        "nameserver 192.0.2.53",
        "options ndots:2 edns0",
        "192.0.2.9\tone.example\ttwo",
    ]


async def runtimes(world: ScenarioCluster) -> None:
    """The stdin and tty settings and the RuntimeClass take effect."""
    for name, handler in (("usual", "runc"), ("missing", "gvisor")):
        tree = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "handler": handler}
        await world.create({**tree, "metadata": {"name": name}})
    script = "[ -t 0 ] && echo terminal || echo none; timeout {} cat; echo $?"
    containers = [
        container("plain", script.format(60)),
        container("typed", script.format(1), stdin=True),
        container("screen", script.format(1), stdin=True, stdinOnce=True, tty=True),
    ]
    spec = {"restartPolicy": "Never", "runtimeClassName": "usual"}
    await world.create(pod("inputs", *containers, **spec))
    current = await world.wait_for_pod(
        "inputs", lambda p: p.status.phase == "Succeeded", "finished"
    )
    assert world.stdout(current, "plain").split() == ["none", "0"]
    assert world.stdout(current, "typed").split() == ["none", "143"]
    # The shell also reports the killed process here.
    words = world.stdout(current, "screen").split()
    assert (words[0], words[-1]) == ("terminal", "143"), words
    await world.create(pod("elsewhere", container(), runtimeClassName="missing"))

    async def has_event() -> bool:
        """Return whether an Event reports the missing runtime handler."""
        events = await world.client.list("events", "default")
        return any('"gvisor"' in event.message for event in events.objects)

    await until(has_event, "an Event about the missing runtime handler")


async def users(world: ScenarioCluster) -> None:
    """With a user namespace, root in the pod is unprivileged on the host but owns its files.

    If the runtime has no user namespaces, an Event reports that.
    """
    main = container(
        script="cat /proc/self/uid_map /proc/self/gid_map; touch /data/a; stat -c '%u %g' /data/a",
        volumeMounts=[{"name": "data", "mountPath": "/data"}],
    )
    volumes = [{"name": "data", "emptyDir": {}}]
    userns_spec = {"hostUsers": False, "restartPolicy": "Never", "volumes": volumes}
    await world.create(pod("users", main, **userns_spec))
    refused = False

    async def settled() -> bool:
        nonlocal refused
        events = (await world.client.list("events", "default")).objects
        refused = any("has no user namespaces" in event.message for event in events)
        current = await world.pod("users")
        return refused or (current is not None and current.status.phase == "Succeeded")

    await until(settled, "the pod to succeed, or an Event that user namespaces are missing")
    current = await world.pod("users")
    assert current is not None
    if not refused:
        ids = ["0", "65536", "65536"]
        assert world.stdout(current).split() == [*ids, *ids, "0", "0"]
    await world.client.delete("pods", "users", "default")
    await world.wait_deleted("users")

    async def is_cleaned_up() -> bool:  # A finished pod is deleted before its node cleans up.
        return not world.leftovers(current)

    await until(is_cleaned_up, "nothing to be left")


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (confinement, refusals, sharing, joining, naming, runtimes, users)
}

if __name__ == "__main__":
    asyncio.run(scenarios.main(Path(sys.argv[1]), sys.argv[2:], SCENARIOS))
