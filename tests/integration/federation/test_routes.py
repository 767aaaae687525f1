"""Test that the pods of two federated clusters reach each other with their own addresses."""

from __future__ import annotations

import json

import psutil
import pytest

from tests.machines.light.federations import ClusterPair, MemberHost, federated_pair
from tests.support.cluster import HOLDFAST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]

# /cgi-bin/who returns the client's address, and /large a file that does not fit into one packet.
SERVER = """
mkdir -p /tmp/www/cgi-bin && cd /tmp/www && seq 20000 >large
printf '#!/bin/sh\\necho; echo "$REMOTE_ADDR"\\n' >cgi-bin/who && chmod +x cgi-bin/who
exec httpd -f -p 0.0.0.0:8080 -h /tmp/www
"""


def start_pod(member: MemberHost, node: str) -> str:
    """Start the pod "echo", and return its address."""
    container = {
        "name": "main",
        "image": "localhost/holdfast-demo:1",
        "command": ["sh", "-c", SERVER],
    }
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "echo"}, "spec": spec}
    member.holdfast("apply", "-f", "-", "--wait", stdin=json.dumps(pod))
    return member.holdfast("get", "pod", "echo", "-o", "jsonpath={.status.podIP}")


def fetch(member: MemberHost, address: str, path: str) -> str:
    url = f"http://{address}:8080/{path}"
    return member.attempt(HOLDFAST, "exec", "echo", "--", "wget", "-qO-", "-T5", url).stdout.strip()


def peer_routes(member: MemberHost, other: MemberHost) -> str:
    return member.node().ip("route", "show", "root", other.pod_cidr)


def test_pods_reach_each_other_until_a_cluster_leaves() -> None:
    west_flags = ("--proxy-mode", "iptables", "--nodes", "2")
    with federated_pair(west_flags=west_flags, grace_period_s=60) as pair:
        east, west = pair.clusters
        in_east, in_west = start_pod(east, "node-1"), start_pod(west, "node-2")
        until(lambda: fetch(east, in_west, "cgi-bin/who") == in_east, "east's own address")
        until(lambda: fetch(west, in_east, "cgi-bin/who") == in_west, "west's own address")
        until(lambda: fetch(east, in_west, "large").endswith("\n20000"), "a large response")
        assert "2 node(s) of other clusters" in east.attempt(HOLDFAST, "check").stdout
        assert "tunnelled" in east.holdfast("why", "peernode", "west.node-2")

        _check_restart_without_control_plane(pair)

        east.holdfast("federation", "label", "west", "holdfast.dev/pod-routing=external")
        until(lambda: not peer_routes(east, west) and not peer_routes(west, east), "no routes")
        east.holdfast("federation", "label", "west", "holdfast.dev/pod-routing-")
        until(lambda: fetch(east, in_west, "cgi-bin/who") == in_east, "the routes return")

        west.holdfast("federation", "leave")
        for member in pair.clusters:
            until(lambda m=member: not m.holdfast("get", "peernodes", "-o", "name"), "no PeerNodes")
            until(lambda m=member: "holdfast-peers" not in m.node().ip("link"), "no tunnel")


def _check_restart_without_control_plane(pair: ClusterPair) -> None:
    """A proxy that can reach no API restores the tunnel from its snapshot."""
    east, node = pair.east, pair.east.node()
    snapshot = east.data_dir / "nodes/node-1/netproxy.snapshot"
    until(lambda: snapshot.exists() and b"west.node-2" in snapshot.read_bytes(), "a snapshot")
    block = ("OUTPUT", "-d", "10.89.1.1", "-p", "tcp", "--dport", "6444", "-j", "DROP")
    node.run("iptables", "-I", *block)
    (pid,) = east.pids("holdfast.netproxy")
    node.ip("link", "delete", "holdfast-peers")
    psutil.Process(pid).kill()
    pair.wait_for_routes()
    node.run("iptables", "-D", *block)
