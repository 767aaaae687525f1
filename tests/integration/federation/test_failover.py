"""Test that a placed application and its shared name survive the loss of a cluster.

The test asserts no timings, but logs them. Run it with `--log-cli-level=INFO` on an idle machine.
"""

from __future__ import annotations

import logging
import time
from typing import NamedTuple

import pytest

from tests.machines.light.federations import ClusterPair, MemberHost, federated_pair
from tests.support.cluster import HOLDFAST
from tests.support.objects import (
    DEMO_PROBE,
    demo_pod_spec,
    deployment_manifest,
    documents,
    manifest,
    service_manifest,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

log = logging.getLogger(__name__)

WAIT_S = 300
CRD = "crd/serviceexports.multicluster.x-k8s.io"
TEMPLATES = ("-n", "shop-templates")
NAMESPACE = """
apiVersion: v1
kind: Namespace
metadata: {name: shop-templates, labels: {holdfast.dev/templates-for: shop}}
"""
CLIENT = """
apiVersion: v1
kind: Pod
metadata: {name: NAME-client}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: c
      image: localhost/holdfast-demo:1
      command:
        - sh
        - -c
        - |
          exec 2>/dev/null
          while sleep 0.1; do
            read sent_at idle < /proc/uptime
            echo $sent_at $(timeout 1 wget -qO- http://NAME.shop.svc.clusterset.local/) &
          done
"""
NAMES = ("web", "remote")
"""`web` runs 3 and 3. `remote` runs only in the cluster that is cut off, until then."""


class ClientRequest(NamedTuple):
    sent_at: float
    answer: str
    """It names the pod that answered, and is empty if the request failed or took over 1 s."""


def uptime() -> float:
    """Return the clock that the clients read."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def requests(member: MemberHost, name: str, since: float) -> list[ClientRequest]:
    lines = (line.partition(" ") for line in member.holdfast("logs", f"{name}-client").splitlines())
    logged = (ClientRequest(float(sent_at), answer) for sent_at, _, answer in lines)
    return sorted(request for request in logged if request.sent_at >= since)


def longest_outage_s(sent: list[ClientRequest]) -> float:
    """Return the longest time from a failed request to the next one that succeeded."""
    longest_s, failed_at = 0.0, None
    for request in sent:
        if failed_at is not None:
            longest_s = max(longest_s, request.sent_at - failed_at)
        failed_at = None if request.answer else failed_at or request.sent_at
    return longest_s


def ready_pods(member: MemberHost, name: str) -> set[str]:
    listed = member.get("pods", "-n", "shop", f"-lapp={name}")
    return {
        pod["metadata"]["name"]
        for pod in listed["items"]
        if "deletionTimestamp" not in pod["metadata"]
        and any(status["ready"] for status in pod["status"].get("containerStatuses", ()))
    }


def placed_uids(member: MemberHost) -> set[str]:
    """Return the UIDs of the placed objects, their pods, and what is imported for them."""
    resources = "deployments,pods,services,serviceexports,serviceimports"
    listed = member.get(resources, "-n", "shop")
    metadata = (item["metadata"] for item in listed["items"])
    return {item["uid"] for item in metadata if "deletionTimestamp" not in item}


def place(pair: ClusterPair, name: str, replicas: int, **weights: int) -> None:
    clusters = [{"name": cluster, "weight": weight} for cluster, weight in weights.items()]
    labels = {"labels": {"app": name}}
    placement = {"selector": {"matchLabels": {"app": name}}, "clusters": clusters}
    pod = demo_pod_spec("c", readinessProbe=DEMO_PROBE | {"timeoutSeconds": 10})
    text = documents(
        manifest("holdfast.dev/v1", "Placement", name, spec=placement),
        service_manifest(name) | {"metadata": {"name": name, **labels}},
        manifest("multicluster.x-k8s.io/v1beta1", "ServiceExport", name, metadata=labels),
        deployment_manifest(name, pod, labels, replicas=replicas),
    )
    pair.east.holdfast("apply", *TEMPLATES, "-f", "-", stdin=text)


def wait_for_shares(victim: MemberHost, survivor: MemberHost) -> None:
    shares = [(victim, "web", 3), (survivor, "web", 3), (victim, "remote", 1)]
    shares.append((survivor, "remote", 0))
    until(
        lambda: all(len(ready_pods(member, name)) == count for member, name, count in shares),
        "each cluster to run its share",
        WAIT_S,
    )


def wait_for_answer(client: MemberHost, name: str, server: MemberHost) -> None:
    """Wait until a new request from one cluster is answered by a pod of `server`."""
    since = uptime()

    def is_answered() -> bool:
        pods = ready_pods(server, name)
        return any(pod in sent.answer for sent in requests(client, name, since) for pod in pods)

    until(is_answered, f"{name} in {server.name} to answer {client.name}", WAIT_S)


def lose_and_recover(pair: ClusterPair, victim: MemberHost, survivor: MemberHost) -> None:
    place(pair, "remote", 1, **{victim.name: 1, survivor.name: 0})
    wait_for_shares(victim, survivor)
    clients = "---".join(CLIENT.replace("NAME", name) for name in NAMES)
    survivor.holdfast("apply", "--wait", "-f", "-", stdin=clients)
    wait_for_answer(survivor, "web", survivor)
    wait_for_answer(survivor, "remote", victim)
    before = placed_uids(victim)

    cut_at = uptime()
    pair.cut(victim)
    ready = ("--for=jsonpath={.status.readyReplicas}=6", f"--timeout={WAIT_S}s")
    survivor.run(HOLDFAST, "wait", "-n", "shop", "deployment/web", *ready, timeout_s=2 * WAIT_S)
    log.info("without %s: 6 Ready after %.1f s (target 15 s)", victim.name, uptime() - cut_at)
    for name in NAMES:
        wait_for_answer(survivor, name, survivor)
    until(lambda: len(ready_pods(victim, "web")) == 6, "the other side to run all 6", WAIT_S)
    assert before <= placed_uids(victim)

    healed_at = uptime()
    pair.heal()
    wait_for_shares(victim, survivor)
    wait_for_answer(survivor, "remote", victim)
    for name in NAMES:
        sent = requests(survivor, name, cut_at)
        log.info(
            "without %s: requests to %s failed for %.1f s (target 5 s), and %.1f s at its return",
            victim.name,
            name,
            longest_outage_s([request for request in sent if request.sent_at < healed_at]),
            longest_outage_s([request for request in sent if request.sent_at >= healed_at]),
        )
    survivor.holdfast("delete", "-f", "-", stdin=clients)


def test_replicas_and_requests_move_to_the_cluster_that_is_left() -> None:
    with federated_pair() as pair:
        east, west = pair.clusters
        for condition in ("create", "condition=Established"):
            east.holdfast("wait", f"--for={condition}", "--timeout=90s", CRD)
        east.apply(NAMESPACE)
        place(pair, "web", 6, east=1, west=1)
        lose_and_recover(pair, victim=west, survivor=east)
        lose_and_recover(pair, victim=east, survivor=west)
