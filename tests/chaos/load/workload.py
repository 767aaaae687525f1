"""Create, roll and delete the pods, Jobs, claims, Service and Ingress of a chaos run's load."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from pathlib import Path

from holdfast.api import codec
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.gateway import INGRESS_SERVICE, SETTINGS_NAMESPACE
from holdfast.api.objects import readiness, requests
from tests.chaos.checkers.convergence import serving_gateways
from tests.chaos.checkers.pods import FINISHING, HOSTNAME
from tests.chaos.checkers.services import SLICES
from tests.integration.histories.ledger import NAMESPACES

NAMESPACE = "chaos"
SERVICE = "chaos-web"
"""The Service's name.

No other Service, in any namespace, may have a name that starts with this one. The checkers watch
all namespaces, and recognize this Service's EndpointSlices by the prefix of their names.
"""
HOST = "web.chaos.test"
"""The host of the Ingress in INGRESS_MANIFESTS."""
CROWD = "crowd"
"""The Deployment that has more pods than the cluster has room for."""
DEPLOYMENTS = "deployments.apps"
MANIFESTS = Path(__file__).with_name("workload.yaml")
INGRESS_MANIFESTS = Path(__file__).with_name("ingress.yaml")
ONE_TIME_MANIFESTS = Path(__file__).with_name("one-time.yaml")
"""The Jobs and bare pods that must run only once (`restartPolicy: Never`)."""
LASTING = ("job", "bare")
"""The `app` labels of the one-time pods that run until their machine goes down."""
SHARE = 0.3
"""The share of a node's memory that a pod of the CROWD Deployment requests, so that three fit.

The crowd does not compete for CPU, so that the Service's pods always find room for their request.
"""
SURPLUS = 2
"""The number of CROWD pods that stay pending even when all nodes are up."""
ROLL_EVERY_S = 30.0
READY_S = 180.0
"""The time limit for the Service's pods to become ready."""
GONE_S = 180.0
"""The time limit for the deletion of the namespaces."""
POLL_S = 0.5


async def remove(client: Client) -> None:
    """Delete the namespaces of this or an earlier run, and wait until they are gone.

    Raises TimeoutError.
    """
    names = (NAMESPACE, *NAMESPACES)
    for name in names:
        try:
            await client.delete("namespaces", name)
        except ApiError as error:
            if error.reason != Reason.NOT_FOUND:
                raise
    await _until(partial(_namespaces_gone, client, names), GONE_S)


async def start(client: Client) -> str:
    """Create the workload and return the Service's address once ready. Raises TimeoutError."""
    nodes = (await client.list("nodes")).objects
    memory_bytes = min(requests.amounts(n.status.allocatable)[requests.MEMORY] for n in nodes)
    address = ""
    for document in codec.load_yaml(MANIFESTS.read_text()):
        kind, message = codec.decode_object(document.tree)
        if message.metadata.name == CROWD:
            message.spec.replicas = len(nodes) * int(1 / SHARE) + SURPLUS
            wanted = message.spec.template.spec.containers[0].resources.requests
            wanted["memory"].string = f"{int(memory_bytes * SHARE) >> 20}Mi"
        created = await client.create(kind.resource, message, message.metadata.namespace)
        if kind.resource == "services":
            address = created.spec.clusterIP
    await _until(partial(_ready, client), READY_S)
    return address


async def start_ingress(client: Client, gateways: frozenset[str]) -> str:
    """Create the Ingress, and return the gateways' cluster IP once all of them serve it.

    Raises TimeoutError.
    """
    for document in codec.load_yaml(INGRESS_MANIFESTS.read_text()):
        kind, message = codec.decode_object(document.tree)
        await client.create(kind.resource, message, NAMESPACE)
    await _until(partial(_gateways_serve, client, gateways), READY_S)
    return str((await client.get("services", INGRESS_SERVICE, SETTINGS_NAMESPACE)).spec.clusterIP)


async def start_one_time_pods(client: Client, nodes: Collection[str]) -> None:
    """Create everything in one-time.yaml on each node. Raises ApiError."""
    for node, app in itertools.product(sorted(nodes), (*LASTING, FINISHING)):
        await _create_on(client, node, app)


async def replace_one_time_pods(
    client: Client, nodes: Collection[str], pods: Sequence[core.Pod]
) -> None:
    """Replace the LASTING Jobs and bare pods that have ended, on each of `nodes`.

    The next fault then has a running one-time pod to hit on every node. The pods that ended are
    kept, so that the checkers can verify that they do not run again.
    """
    running = {
        (pod.spec.nodeSelector.get(HOSTNAME), pod.metadata.labels.get("app"))
        for pod in pods
        if pod.metadata.namespace == NAMESPACE and not readiness.pod_finished(pod)
    }
    for node, app in itertools.product(sorted(nodes), LASTING):
        if (node, app) not in running:
            with contextlib.suppress(ApiError):  # it is tried again after the next round
                await _create_on(client, node, app)


async def _create_on(client: Client, node: str, app: str) -> None:
    for document in codec.load_yaml(ONE_TIME_MANIFESTS.read_text()):
        kind, message = codec.decode_object(document.tree)
        if message.metadata.labels.get("app") == app:
            spec = message.spec if kind.resource == "pods" else message.spec.template.spec
            spec.nodeSelector[HOSTNAME] = node
            await client.create(kind.resource, message, NAMESPACE)


async def _until(predicate: Callable[[], Awaitable[bool]], within_s: float) -> None:
    async with asyncio.timeout(within_s):
        while True:
            if await predicate():
                return
            await asyncio.sleep(POLL_S)


async def _namespaces_gone(client: Client, names: Sequence[str]) -> bool:
    remaining = {ns.metadata.name for ns in (await client.list("namespaces")).objects}
    return not remaining & {*names}


async def _gateways_serve(client: Client, gateways: frozenset[str]) -> bool:
    return gateways <= serving_gateways((await client.list(SLICES, SETTINGS_NAMESPACE)).objects)


async def _ready(client: Client) -> bool:
    deployment = await client.get(DEPLOYMENTS, SERVICE, NAMESPACE)
    return bool(deployment.status.readyReplicas == deployment.spec.replicas)


async def roll(client: Client, rolling_allowed: asyncio.Event) -> None:
    """Periodically start a rolling update of the Service's pods, if `rolling_allowed` is set."""
    for number in itertools.count(1):
        await asyncio.sleep(ROLL_EVERY_S)
        await rolling_allowed.wait()
        annotations = {"holdfast.dev/chaos-roll": str(number)}
        patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
        with contextlib.suppress(ApiError):  # the control plane is down; try again next time
            await client.patch(DEPLOYMENTS, SERVICE, NAMESPACE, "merge", json.dumps(patch).encode())
