"""Test `apply --wait` and `--atomic` on real containers, and waiting across a change of leader."""

from __future__ import annotations

import base64
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.control_nodes import pid_of
from tests.support.objects import (
    DEMO_PROBE,
    demo_pod_spec,
    deployment_manifest,
    documents,
    ingress_manifest,
    service_manifest,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]


def web(**container: object) -> str:
    pod = demo_pod_spec("c", readinessProbe=DEMO_PROBE, **container)
    return documents(service_manifest("web"), deployment_manifest("web", pod))


WEB = web()
CRASHING = web(command=["sh", "-c", 'echo "fatal: no database" >&2; exit 3'])
INGRESS = documents(ingress_manifest("web", "web.example"))
REST_PORTS = {"control-2": 6453, "control-3": 6463}


def curl(lab: Cluster, *arguments: str) -> str:
    return lab.run("curl", "-sSf", "--noproxy", "*", "-m", "30", *arguments)


def patch_and_wait(lab: Cluster, port: int) -> str:
    """Label the Service over REST with `wait`, and return the response with its headers."""
    user = yaml.safe_load((lab.data_dir / "admin.kubeconfig").read_text())["users"][0]["user"]
    pem = lab.data_dir / "admin.pem"
    parts = (user[f"client-{part}-data"] for part in ("certificate", "key"))
    pem.write_bytes(b"".join(map(base64.b64decode, parts)))
    flags = ["-sSfi", "--noproxy", "*", "-X", "PATCH", "-d", '{"metadata":{"labels":{"a":"b"}}}']
    flags += ["-H", "Content-Type: application/merge-patch+json", "--cert", str(pem)]
    flags += ["--cacert", str(lab.data_dir / "control/authority/ca.pem")]
    url = f"https://127.0.0.1:{port}/api/v1/namespaces/default/services/web?wait=5m"
    return lab.run("curl", *flags, url, timeout_s=400)


def test_ready_means_reachable_and_a_crash_is_taken_back() -> None:
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.holdfast("apply", "--wait", "-f", "-", stdin=WEB)
        address = lab.holdfast("get", "service/web", "-o", "jsonpath={.spec.clusterIP}")
        assert "web-" in curl(lab, f"http://{address}/")
        ports = "holdfast.dev/gateway-host-ports=80,443"
        lab.holdfast("annotate", "namespace", "kube-system", ports)
        lab.holdfast("apply", "--wait", "-f", "-", stdin=INGRESS)
        assert "web-" in curl(lab, "-H", "Host: web.example", "http://198.51.100.2/")

        result = lab.attempt(
            HOLDFAST, "apply", "--atomic", "-f", "-", stdin=CRASHING, timeout_s=400
        )
        assert result.returncode == 1
        assert "deployment.apps/web failed: " in result.stderr
        assert "container c ended with exit code 3" in result.stderr
        assert "| fatal: no database" in result.stderr
        assert result.stderr.endswith("error: the change was taken back\n")
        assert "fatal" not in lab.holdfast("get", "deployment/web", "-o", "yaml")
        assert "web-" in curl(lab, f"http://{address}/")


def test_a_wait_survives_the_death_of_the_leader() -> None:
    service, deployment = WEB.split("---")
    with cluster() as lab, ThreadPoolExecutor() as threads:
        lab.holdfast("up", "--detach", "--control", "3", "--runtime", "hollow", "--nodes", "1")
        waiting = threads.submit(
            lab.attempt, HOLDFAST, "apply", "--wait", "-f", "-", stdin=service, timeout_s=400
        )
        lab.holdfast("wait", "--for=create", "service/web", "--timeout=100s")
        rows = map(str.split, lab.holdfast("member", "list").splitlines())
        leader = next(row[0] for row in rows if row[2] == "leader")
        follower = min(set(REST_PORTS) - {leader})
        over_rest = threads.submit(patch_and_wait, lab, REST_PORTS[follower])
        lab.holdfast(
            "wait", "--for=jsonpath={.metadata.labels.a}=b", "service/web", "--timeout=99s"
        )
        os.kill(pid_of(lab, leader), signal.SIGKILL)
        until(
            lambda: not lab.attempt(HOLDFAST, "apply", "-f", "-", stdin=deployment).returncode,
            "a new leader accepts the Deployment",
        )
        assert waiting.result().returncode == 0, waiting.result().stderr
        assert "holdfast-ready: true" in over_rest.result().lower()
