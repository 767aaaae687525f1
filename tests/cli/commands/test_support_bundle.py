"""Test that a support bundle describes the cluster, and holds none of its secrets."""

from __future__ import annotations

import base64
import json
import tarfile
from pathlib import Path

import pytest

from holdfast.cli.features.support.redaction import BundleRedactor
from tests.support.hollow_cluster import HollowCluster

OBJECTS = """
{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: hush-in-secret}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: hush-in-map}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop, annotations: {note: hush-in-annotation}}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      containers:
      - {name: c, image: shop-image, args: [hush-in-args], env: [{name: PASS, value: hush-in-env}]}
---
apiVersion: v1
kind: Event
metadata: {name: quoted}
involvedObject: {kind: Pod, name: shop-0, namespace: NAMESPACE}
message: "the probe printed\\nhush-in-secret."
"""


def read(path: Path) -> dict[str, str]:
    with tarfile.open(path) as tar:
        return {item.name.split("/", 1)[1]: tar.extractfile(item).read().decode() for item in tar}


@pytest.mark.timeout(300)
def test_a_bundle_has_the_state_and_no_secret(local_cluster: HollowCluster, tmp_path: Path) -> None:
    local_cluster.run("apply", "-f-", stdin=OBJECTS.replace("NAMESPACE", local_cluster.namespace))
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/node.log").write_text("cannot log in with hush-in-env\n")
    (disk := tmp_path / "node/storage/disks/1").mkdir(parents=True)
    (disk / "keyring").write_text("hush")
    (disk / "log").write_text(f"bad AQ{'a/+1' * 9}==\n")
    path = tmp_path / "bundle.tar.gz"
    local_cluster.run(
        "support-bundle", str(path), f"--data-dir={tmp_path}", "-n", local_cluster.namespace
    )
    files = read(path)
    assert path.stat().st_mode & 0o077 == 0
    assert "shop-image" in str(json.loads(files["objects/statefulsets.apps.json"]))
    assert "the probe printed" in files["objects/events.json"]
    assert files["logs/node.log"] == "cannot log in with [redacted]\n"
    assert files["logs/node/storage/disks/1.log"] == "bad [redacted]\n"
    assert "format" in files["cluster/status.txt"].lower()
    for secret in ("hush-in", base64.b64encode(b"hush-in-s").decode()):
        assert [name for name, text in files.items() if secret in text] == []
    assert "exists already" in local_cluster.refused("support-bundle", str(path))
    assert "cannot write" in local_cluster.refused("support-bundle", str(tmp_path / "no/b.tar.gz"))


@pytest.mark.timeout(300)
def test_a_bundle_needs_no_cluster(local_cluster: HollowCluster, tmp_path: Path) -> None:
    path = tmp_path / "bundle.tar.gz"
    flags = f"--data-dir={tmp_path}", f"--kubeconfig={tmp_path}/none"
    assert local_cluster.attempt("support-bundle", str(path), *flags).code == 0
    assert "the cluster: " in read(path)["missing.txt"]
    assert "MemTotal" in read(path)["machine/system.txt"]


@pytest.mark.parametrize(
    "text",
    [
        "postgres://shop:hush@db/shop",
        "https://example.com/file?signature=hush&b=hush",
        "Authorization: Bearer hush0123456789abcdef",
        '{"password": "hush"}',
        "AWS_SESSION_TOKEN=hush",
        "hf1.abcdef.hush0123456789abcdef.x.y",
        "-----BEGIN EC PRIVATE KEY-----\nhush\n-----END EC PRIVATE KEY-----",
    ],
)
def test_credentials_are_removed_from_text_and_json(text: str) -> None:
    assert "hush" not in BundleRedactor().redact_text(text)
    assert "hush" not in json.loads(BundleRedactor().redact_text(json.dumps(text)))
