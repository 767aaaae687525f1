"""The scenarios in which a container must answer a first request, or listens in the wrong place."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.first_request import FIRST_REQUEST
from tests.integration.node.harness import ScenarioCluster, container, pod, ready

PROBE = {"tcpSocket": {"port": 8080}, "periodSeconds": 300}


def site(name: str, script: str) -> dict[str, Any]:
    manifest = pod(name, container(script=script, readinessProbe=PROBE))
    manifest["metadata"]["annotations"] = {FIRST_REQUEST: "main=https://shop.example.com:8080/"}
    return manifest


async def first_request(world: ScenarioCluster) -> None:
    """An open port is not enough for a pod to be ready, but status 404 is."""
    reject = r"printf 'HTTP/1.0 400 No\r\n\r\n'; sleep 1"
    await world.create(site("rejecting", f"while :; do {{ {reject}; }} | nc -l -p 8080; done"))
    await world.create(site("answering", "sleep 1; exec httpd -f -p 8080 -h /bin"))
    await world.wait_for_pod("answering", ready, "ready")
    text = "First request failed: GET / for host shop.example.com on port 8080: status 400"
    await world.wait_for_event("rejecting", text, reason="Unhealthy")
    await world.wait_for_pod("rejecting", lambda current: not ready(current), "unready")


async def listeners(world: ScenarioCluster) -> None:
    """A refusal says where the pod listens, even if a Secret has the same address and host."""
    variables = {"HOST": "127.0.0.1", "ALLOWED_HOSTS": "shop.example.com"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "loopback"}}
    await world.create({**secret, "stringData": variables})
    loopback = site("loopback", "exec httpd -f -p $HOST:8080")
    loopback["spec"]["containers"][0]["envFrom"] = [{"secretRef": {"name": "loopback"}}]
    await world.create(loopback)
    other_port = container(script="exec httpd -f -p 3000", startupProbe=PROBE)
    await world.create(pod("other-port", other_port))
    text = "shop.example.com on port 8080: connection refused; it listens only on 127.0.0.1:8080"
    await world.wait_for_event("loopback", text)
    await world.wait_for_event("other-port", "refused; it listens on port 3000, not on 8080")


SCENARIOS = (first_request, listeners)
