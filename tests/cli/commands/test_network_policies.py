"""Test `why`, `plan`, `get` and `describe` with the NetworkPolicies of two popular Helm charts.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module. Its nodes
simulate their containers.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.hollow_cluster import HollowCluster

POLICIES = str(Path(__file__).with_name("chart_policies.yaml"))
NAME = "app.kubernetes.io/name"


def pod(name: str, ports: dict[str, int], **labels: str) -> str:
    declared = [{"name": key, "containerPort": number} for key, number in ports.items()]
    metadata = {"name": name, "labels": {NAME: name, **labels}}
    spec = {"containers": [{"name": "main", "image": "server", "ports": declared}]}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})


@pytest.fixture(scope="module")
def charts(local_cluster: HollowCluster) -> Iterator[HollowCluster]:
    pods = [
        pod("postgresql", {"tcp-postgresql": 5432}),
        pod("app", {}, **{"postgresql-client": "true"}),
        pod("argocd-server", {"server": 8080}),
        pod("argocd-repo-server", {"server": 8081, "metrics": 8084}),
    ]
    local_cluster.run("apply", "-f", "-", stdin="\n---\n".join(pods))
    local_cluster.run("expose", "pod/postgresql", "--port=5432", "--target-port=tcp-postgresql")
    local_cluster.run("wait", "--for=condition=Ready", "pods", "--all", "--timeout=60s")
    local_cluster.run("apply", "-f", POLICIES)
    yield local_cluster
    local_cluster.run("delete", "networkpolicies", "--all")


@pytest.mark.parametrize(
    ("source", "destination", "result"),
    [
        ("app", "postgresql:5432", "allowed"),
        ("argocd-server", "service/postgresql:5432", "denied by NetworkPolicy"),
        ("pod/postgresql", "kube-system/service/kube-dns:53/udp", "allowed"),
        ("postgresql", "example.com:443", "denied by NetworkPolicy"),
        ("198.51.100.7", "pod/argocd-server:8080", "allowed"),
        ("argocd-server", "pod/argocd-repo-server:server", "allowed"),
        ("app", "pod/argocd-repo-server:8081", "denied by NetworkPolicy"),
        ("app", "pod/argocd-repo-server:8084", "allowed"),
        ("[2001:db8::7]", "pod/argocd-repo-server:8084", "denied by NetworkPolicy"),
    ],
)
def test_decisions(charts: HollowCluster, source: str, destination: str, result: str) -> None:
    lines = charts.run("why", "connection", source, destination).splitlines()
    assert lines[0] == f"{source} -> {destination}: {result}"


def test_printed_policies_allow_the_connection_until_they_are_deleted(
    charts: HollowCluster,
) -> None:
    why_command = ("why", "connection", "postgresql", "pod/argocd-repo-server:8081")
    explanation, _, manifests = charts.run(*why_command).partition("---\n")
    assert explanation.endswith("These policies would allow it:\n")
    charts.run("apply", "-f", "-", stdin=manifests)
    assert charts.run(*why_command).splitlines()[0].endswith(": allowed")
    planned = charts.run("plan", "--delete", "-f", "-", stdin=manifests)
    charts.run("delete", "-f", "-", stdin=manifests)
    client, server = (f"pod/{n} ({charts.namespace})" for n in ("postgresql", "argocd-repo-server"))
    assert planned.splitlines()[-5:] == [
        "Objects: 2 deleted",
        "Pods: none would be created or removed",
        "Connections:",
        f"  {server} would no longer accept 8081/TCP from {client}",
        f"  {client} could no longer connect to {server} on 8081/TCP",
    ]


def test_get_describe_and_why_show_a_policy(charts: HollowCluster) -> None:
    header, row = charts.run("get", "netpol", "postgresql").splitlines()
    assert header.split() == ["NAME", "POD-SELECTOR", "AGE"]
    assert row.split()[1] == f"{NAME}=postgresql"
    page = charts.run("describe", "netpol", "argocd-repo-server")
    lines = [" ".join(line.split()) for line in page.splitlines()]
    assert lines[lines.index("Spec:") + 1 :][:15] == [
        f"PodSelector: {NAME}=argocd-repo-server",
        "Allowing ingress traffic:",
        "To Port: 8081/TCP",
        "From:",
        f"PodSelector: {NAME}=argocd-server",
        "From:",
        f"PodSelector: {NAME}=argocd-application-controller",
        "----------",
        "To Port: metrics/TCP",
        "From:",
        "NamespaceSelector: <none>",
        "Not affecting egress traffic",
        "Policy Types: Ingress",
        "Selected Pods: argocd-repo-server",
        "Events: <none>",
    ]
    assert "no pod matches spec.ingress[0].from[1]" in charts.run(
        "why", "netpol/argocd-repo-server"
    )
    assert "restricts the ingress and egress of 1 pod" in charts.run("why", "netpol/postgresql")


def test_invalid_connections_are_rejected(charts: HollowCluster) -> None:
    def error_of(*words: str, code: int = 1) -> str:
        return charts.refused("why", "connection", *words, code=code)

    assert "FROM TO:PORT" in error_of("app", "postgresql", code=2)
    assert "[ADDRESS]:PORT" in error_of("app", "2001:db8::1:80", code=2)
    assert "is not [NAMESPACE/]TYPE/NAME" in error_of("pod/", "postgresql:1", code=2)
    assert "between 1 and 65535" in error_of("app", "postgresql:70000")
    assert "TCP, UDP or SCTP" in error_of("app", "postgresql:1/icmp")
    assert "the source must be" in error_of("service/postgresql", "postgresql:1")
    assert "neither an address nor a DNS name" in error_of("app", "a b:1")
    assert 'no TCP port named "web"' in error_of("app", "pod/postgresql:web")
    assert error_of("none", "postgresql:1") == 'pods "none" not found'
    assert error_of("app", "none:1") == 'services "none" not found'
