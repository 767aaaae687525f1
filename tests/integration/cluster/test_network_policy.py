"""Test NetworkPolicy from the API to the packets, with real containers on two nodes.

Every pod is isolated in both directions. The server runs on node-1. Each node has a client pod with
the role "friend", which the server's policy allows, and one with the role "stranger", which it
denies.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from itertools import cycle, islice, product
from pathlib import Path

import psutil
import pytest

from holdfast.control.features.networkpolicy.proxies import LIMIT_S
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

NODES = ("node-1", "node-2")
WAIT_S = 120
ATTEMPTS = 5
OUTCOME_OF_ROLE = {"friend": "allowed", "stranger": "denied"}
MANY_PODS = 200
WAVE_PODS = 20
"""How many pods `test_first_packets_of_many_pods` starts together."""

MANIFEST = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: default}
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}
          podSelector: {matchLabels: {k8s-app: kube-dns}}
      ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
    - to: [{podSelector: {matchLabels: {role: server}}}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: server}
spec:
  podSelector: {matchLabels: {role: server}}
  ingress:
    - from: [{podSelector: {matchLabels: {role: friend}}}]
      ports: [{port: http}]
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec: {selector: {role: server}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: v1
kind: Pod
metadata: {name: server, labels: {role: server}}
spec:
  nodeName: node-1
  terminationGracePeriodSeconds: 0
  containers:
    - name: c
      image: localhost/holdfast-demo:1
      ports: [{name: http, containerPort: 8080}]
      readinessProbe: {httpGet: {port: http}, periodSeconds: 1, timeoutSeconds: 30}
"""


def client_pod(name: str, role: str, node: str, address: str) -> str:
    """Return a pod that connects to the server once as it starts, and logs the outcome."""
    script = f"{outcome_script(f'nc {address} 8080 -e true', '')}; exec sleep 3600"
    container = {"name": "c", "image": "localhost/holdfast-demo:1", "command": ["sh", "-c", script]}
    metadata = {"name": name, "labels": {"role": role}}
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})


def outcome_script(command: str, success: str) -> str:
    """Return a script that prints "allowed", "denied" or the error of a client command.

    `success` is the command's output if the connection is allowed.
    """
    return (
        f'output="$({command} 2>&1)"; case "$output" in '
        f'"{success}") echo allowed;; *refused*) echo denied;; *) echo "$output";; esac'
    )


def outcomes(lab: Cluster, pod: str, *targets: str) -> list[str]:
    """Return the outcome of an HTTP request from a pod to each target. Timeouts are retried."""
    # In a script, a plain `wget` would be busybox's, which crashes.
    scripts = [outcome_script(f"/bin/wget -qO- http://{target}/", "server") for target in targets]
    for _ in range(ATTEMPTS):
        lines = lab.holdfast("exec", pod, "--", "sh", "-c", "; ".join(scripts)).splitlines()
        if set(lines) <= {"allowed", "denied"}:
            break
    return lines


def first_outcome(lab: Cluster, pod: str) -> str:
    """Wait for and return the logged outcome of the connection that a pod makes as it starts."""
    until(lambda: lab.attempt(HOLDFAST, "logs", pod).stdout, f"the log of {pod}", WAIT_S)
    return lab.holdfast("logs", pod).strip()


@pytest.fixture
def lab() -> Iterator[Cluster]:
    with started_cluster("--nodes", "2") as lab:
        yield lab
        # The host is not a node, only the gateway for the nodes' network namespaces.
        assert "holdfast-policy" not in lab.run("nft", "list", "tables"), "policy table on the host"


def start_server(lab: Cluster) -> str:
    """Create the policies and the server, and return its address once its probe has passed."""
    lab.apply(MANIFEST)
    lab.holdfast("wait", "--for=condition=Ready", "pod/server", f"--timeout={WAIT_S}s")
    return lab.holdfast("get", "pod/server", "-o", "jsonpath={.status.podIP}").strip()


def start_clients(lab: Cluster, clients: dict[str, tuple[str, str]], address: str) -> None:
    """Create pods, given the role and the node of each by its name."""
    pods = [client_pod(name, role, node, address) for name, (role, node) in clients.items()]
    lab.apply(*pods)


def test_policies_are_enforced_from_the_first_packet_and_across_a_restart(lab: Cluster) -> None:
    address = start_server(lab)
    clients = {f"{role}-{node}": (role, node) for role, node in product(OUTCOME_OF_ROLE, NODES)}
    start_clients(lab, clients, address)
    for name, (role, _) in clients.items():
        if (outcome := first_outcome(lab, name)) != OUTCOME_OF_ROLE[role]:
            # On a busy machine, the server's node can miss its heartbeats. It then counts as dead,
            # and a pod waits only LIMIT_S for its proxy.
            assert (name, outcome) == ("friend-node-2", "denied")
            assert start_delay_s(lab, name) >= LIMIT_S

    targets = (f"{address}:8080", "server.default.svc.cluster.local")
    for node in NODES:
        until(partial(reaches, lab, f"friend-{node}", *targets), "the Service", WAIT_S)
        assert outcomes(lab, f"stranger-{node}", *targets) == ["denied"] * len(targets)

    assert_denials_are_explained(lab)
    assert_rules_outlast_the_proxy(lab, address)


def reaches(lab: Cluster, pod: str, *targets: str) -> bool:
    return outcomes(lab, pod, *targets) == ["allowed"] * len(targets)


def start_delay_s(lab: Cluster, pod: str) -> float:
    """Return the time from the creation of the first client to the start of a pod's container."""
    lab.holdfast("wait", "--for=condition=Ready", f"pod/{pod}", f"--timeout={WAIT_S}s")
    created, started = (
        datetime.fromisoformat(lab.holdfast("get", "pod", name, "-o", f"jsonpath={path}").strip())
        for name, path in (
            ("friend-node-1", "{.metadata.creationTimestamp}"),
            (pod, "{.status.containerStatuses[0].state.running.startedAt}"),
        )
    )
    return (started - created).total_seconds()


def assert_denials_are_explained(lab: Cluster) -> None:
    denial = "from pod default/stranger-node-2 to pod default/server on TCP port 8080"
    until(lambda: denial in lab.holdfast("get", "events"), "the Event", WAIT_S)
    allowed = lab.holdfast("why", "connection", "pod/friend-node-2", "service/server:80")
    denied = lab.holdfast("why", "connection", "pod/stranger-node-2", "pod/server:8080")
    assert allowed.splitlines()[0].endswith(": allowed"), allowed
    assert denied.splitlines()[0].endswith(": denied by NetworkPolicy"), denied


def assert_rules_outlast_the_proxy(lab: Cluster, address: str) -> None:
    """Kill the server's proxy, and check that the rules hold and come to include a new pod."""
    pids = lab.pids("holdfast.netproxy")
    proxies = [
        process
        for process in psutil.process_iter(["cmdline", "create_time"])
        if process.pid in pids and "node-1" in (process.info["cmdline"] or ())
    ]
    # Kill the oldest match, because a child has the proxy's command line until it calls exec.
    min(proxies, key=lambda process: process.info["create_time"]).kill()
    start_clients(lab, {"late": ("friend", "node-1")}, address)
    assert outcomes(lab, "stranger-node-1", f"{address}:8080") == ["denied"]
    assert outcomes(lab, "friend-node-2", f"{address}:8080") == ["allowed"]
    assert first_outcome(lab, "late") == "allowed"
    assert outcomes(lab, "stranger-node-2", f"{address}:8080") == ["denied"]


def test_a_team_keeps_other_teams_out_but_not_outside_clients(lab: Cluster, tmp_path: Path) -> None:
    def reach(namespace: str, pod: str, address: str, port: str) -> str:
        script = outcome_script(f"nc -w 10 {address} {port} -e true", "")
        return lab.holdfast("exec", "-n", namespace, pod, "--", "sh", "-c", script).strip()

    def field(name: str, path: str) -> str:
        return lab.holdfast("get", "-n", "shop", name, "-o", f"jsonpath={{{path}}}").strip()

    for team in ("shop", "blog"):
        lab.holdfast("user", "add", team, "-n", team, f"--file={tmp_path / team}")
        clients = "\n---\n".join(client_pod(node, "client", node, "127.0.0.1") for node in NODES)
        lab.holdfast("apply", "-n", team, "-f", "-", stdin=clients)
    lab.holdfast("apply", "-n", "shop", "-f", "-", stdin=MANIFEST.rpartition("---")[2])
    lab.holdfast("expose", "-n", "shop", "pod/server", "--port=8080", "--type=NodePort")
    for team in ("shop", "blog"):
        lab.holdfast("wait", "-n", team, "--for=condition=Ready", "pods", "--all", "--timeout=2m")
    service = field("service/server", ".spec.clusterIP")
    node_port = field("service/server", ".spec.ports[0].nodePort")
    for node in NODES:
        until(lambda pod=node: reach("shop", pod, service, "8080") == "allowed", "the Service")
        for address in (service, field("pod/server", ".status.podIP")):
            assert reach("blog", node, address, "8080") == "denied"
        published = f"http://{field(f'pod/{node}', '.status.hostIP')}:{node_port}/"
        until(lambda url=published: lab.attempt("curl", "-fsm5", url).stdout, "the node port")


@pytest.mark.timeout(1800)
def test_first_packets_of_many_pods(lab: Cluster) -> None:
    """Each wave is deleted while the next starts, so the rules keep changing."""
    address = start_server(lab)
    placements = cycle(product(OUTCOME_OF_ROLE, NODES))
    for first in range(0, MANY_PODS, WAVE_PODS):
        wave = enumerate(islice(placements, WAVE_PODS), first)
        clients = {f"client-{number}": placement for number, placement in wave}
        start_clients(lab, clients, address)
        expected = {name: OUTCOME_OF_ROLE[role] for name, (role, _) in clients.items()}
        assert {name: first_outcome(lab, name) for name in clients} == expected
        lab.holdfast("delete", "pods", "--wait=false", *clients)
