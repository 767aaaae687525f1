"""A site with HTTPS and a volume, through a release and the death of the leader.

Plain `bin/test` runs this, so that every change is checked with real containers.
"""

from __future__ import annotations

import base64
import json
import os
import signal
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, cluster, node_address
from tests.support.control_nodes import leader, pid_of
from tests.support.waiting import until

pytestmark = pytest.mark.integration

HOST = "shop.test"
DEPLOY = ("deploy", "--image=localhost/holdfast-demo:1", "--name=web")
CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "uploads"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}},
}


def _add_volume(lab: Cluster) -> None:
    """Edit and apply the manifests that `deploy` prints."""
    manifests = json.loads(lab.holdfast(*DEPLOY, "--dry-run=client", "-o", "json"))
    (deployment,) = (item for item in manifests["items"] if item["kind"] == "Deployment")
    pod = deployment["spec"]["template"]["spec"]
    pod["volumes"] = [{"name": "uploads", "persistentVolumeClaim": {"claimName": "uploads"}}]
    pod["containers"][0]["volumeMounts"] = [{"name": "uploads", "mountPath": "/uploads"}]
    manifests["items"].append(CLAIM)
    lab.holdfast("apply", "-f", "-", "--wait", stdin=json.dumps(manifests))


def _visit(lab: Cluster, ca_file: Path) -> tuple[str, ...]:
    """Return a command that verifies the site's certificate, and prints the pod that answers."""
    secret = lab.holdfast("get", "ingress/web", "-o=jsonpath={.spec.tls[0].secretName}")
    ca = lab.holdfast("get", f"secret/{secret}", r"-o=jsonpath={.data.ca\.crt}")
    ca_file.write_bytes(base64.b64decode(ca))
    address = lab.holdfast("get", "ingress/web", "-o=jsonpath={..ingress[0].ip}")
    flags = ("--noproxy", "*", "--cacert", str(ca_file), "--resolve", f"{HOST}:443:{address}")
    return ("curl", "-fsS", "--max-time", "30", *flags, f"https://{HOST}/")


def test_a_site_keeps_serving_and_keeps_its_uploads(tmp_path: Path) -> None:
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach", "--control=3")
        host_ports = "holdfast.dev/gateway-host-ports=80,443"
        lab.holdfast("annotate", "--overwrite", "namespace/kube-system", host_ports)
        lab.holdfast(*DEPLOY, f"--host={HOST}", "--port=8080", "--issuer=cluster-ca")
        lab.holdfast("annotate", "--overwrite", "deployment/web", "holdfast.dev/rollback-window=1s")
        _add_volume(lab)
        visit = _visit(lab, tmp_path / "ca.crt")
        first_pod = lab.run(*visit).strip()
        lab.holdfast("exec", first_pod, "--", "sh", "-c", "echo photo >/uploads/photo")

        os.kill(pid_of(lab, leader(lab)), signal.SIGKILL)
        assert lab.run(*visit).strip() == first_pod

        (tmp_path / "env").write_text("RELEASE=2\n")
        lab.holdfast(*DEPLOY, f"--env-file={tmp_path / 'env'}", "--replace-variables")
        until(lambda: lab.run(*visit).strip() != first_pod, "the new release answers")
        script = "echo $RELEASE; cat /uploads/photo"
        pod = lab.run(*visit).strip()
        assert lab.holdfast("exec", pod, "--", "sh", "-c", script) == "2\nphoto\n"
