"""Which pod `exec`, `logs` and `port-forward` use when you name a workload or a Service."""

import asyncio
import json

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.cli.pods import resolve_pod


async def _chosen(cluster):
    async with Client.connect(kubeconfig.load((cluster.kubeconfig,), None)) as client:
        return (await resolve_pod(client, "service/web", cluster.namespace)).metadata.name


def test_a_terminating_pod_is_avoided_although_it_is_still_ready(local_cluster):
    run = local_cluster.run
    run("create", "service", "clusterip", "web", "--tcp=80")
    for name in ("a-old", "b-new"):
        # No agent runs these pods, so they keep the status that they are given.
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": {"app": "web"}, "finalizers": ["a.example/hold"]},
            "spec": {"schedulerName": "none", "containers": [{"name": "web", "image": "web"}]},
        }
        run("create", "-f", "-", stdin=json.dumps(pod))
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        run("patch", "pod", name, "--subresource=status", "-p", json.dumps({"status": status}))
    try:
        assert asyncio.run(_chosen(local_cluster)) == "a-old"
        run("delete", "pod", "a-old", "--wait=false")
        assert asyncio.run(_chosen(local_cluster)) == "b-new"
    finally:
        for name in ("a-old", "b-new"):
            run("patch", "pod", name, "--type=merge", "-p", '{"metadata":{"finalizers":null}}')
        run("delete", "pods,services", "--all")
