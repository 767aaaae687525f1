"""Test that `why`, `plan` and `describe` work for every built-in kind and for custom resources."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api import kinds
from holdfast.api.kinds import Kind
from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

STORED = {kind.kind: kind for kind in kinds.all_kinds() if kind.built and "get" in kind.verbs}
NOT_STORED = [kind for kind in kinds.all_kinds() if kind.kind not in STORED]
CUSTOM = "Ferry"


def _signing_request() -> str:
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "jane")])
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    request = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    return base64.b64encode(request.public_bytes(serialization.Encoding.PEM)).decode()


def _samples() -> dict[str, dict[str, Any]]:
    documents = yaml.safe_load(Path(__file__).with_name("every_kind.yaml").read_text())
    by_kind = {
        sample["kind"]: {
            "apiVersion": STORED[sample["kind"]].api_version,
            "metadata": {"name": "sample"},
            **sample,
        }
        for sample in documents
    }
    by_kind["CertificateSigningRequest"]["spec"]["request"] = _signing_request()
    by_kind["CustomResourceDefinition"] = yaml.safe_load(objects.FERRIES)
    by_kind[CUSTOM] = yaml.safe_load(objects.ferry("sample"))
    return by_kind


SAMPLES = _samples()
MANIFEST = yaml.safe_dump_all(SAMPLES.values())


@pytest.fixture(scope="module")
def applied(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[HollowCluster, str]]:
    """Yield a separate cluster with all samples applied, and the output of `plan` before that."""
    with hollow_cluster(tmp_path_factory.mktemp("kinds")) as instance:
        planned = instance.attempt("plan", "-f", "-", stdin=MANIFEST)
        instance.run("apply", "-f", "-", stdin=MANIFEST)
        yield instance, planned.out + planned.err


def test_the_samples_cover_the_table_of_kinds() -> None:
    expected = {*STORED, CUSTOM} - {"ExportedService", "FederationMember"}  # Not for users.
    expected -= {"NodeClaim", "PlacedObject", "PlacementReport"}
    expected.remove("ClusterNetwork")  # The only one exists already.
    expected.remove("StoragePool")  # It needs three nodes with real disks.
    expected.remove("Placement")  # It needs a template namespace.
    assert set(SAMPLES) == expected, "add an object of the new kind to every_kind.yaml"


def test_plan_creates_keeps_and_changes_every_kind(applied: tuple[HollowCluster, str]) -> None:
    test_cluster, plan_output = applied
    assert "error: " not in plan_output
    assert f"Objects: {len(SAMPLES)} created, 0 changed, 0 unchanged" in plan_output
    labelled = yaml.safe_dump_all(
        {**sample, "metadata": {**sample["metadata"], "labels": {"checked": "yes"}}}
        for sample in SAMPLES.values()
    )
    for text, counts in ((MANIFEST, (0, len(SAMPLES))), (labelled, (len(SAMPLES), 0))):
        result = test_cluster.attempt("plan", "-f", "-", stdin=text)
        assert "error: " not in result.err
        assert f"Objects: 0 created, {counts[0]} changed, {counts[1]} unchanged" in result.out


@pytest.mark.parametrize("kind", SAMPLES)
def test_why_and_describe_work_for_every_kind(
    applied: tuple[HollowCluster, str], kind: str
) -> None:
    test_cluster, _ = applied
    name = SAMPLES[kind]["metadata"]["name"]
    resource = STORED[kind].resource if kind in STORED else kind.lower()
    output = test_cluster.run("why", resource, name)
    assert output.startswith((f"{kind.lower()}/{name}: ", "pod ", "pods "))
    assert "open-sesame" not in output  # The password in the sample Secret.
    assert name in test_cluster.run("describe", resource, name)
    assert test_cluster.refused("why", resource, "absent").endswith('"absent" not found')


@pytest.mark.parametrize("kind", NOT_STORED, ids=lambda kind: kind.kind)
def test_kinds_that_are_not_stored_get_a_clear_error(
    applied: tuple[HollowCluster, str], kind: Kind
) -> None:
    test_cluster, _ = applied
    expected = "can only be created" if kind.built else "is not supported yet"
    assert expected in test_cluster.refused("why", kind.resource, "sample")
    assert expected in test_cluster.refused("describe", kind.resource, "sample")
    manifest = f"{{apiVersion: {kind.api_version}, kind: {kind.kind}, metadata: {{name: sample}}}}"
    assert expected in test_cluster.refused("plan", "-f", "-", stdin=manifest)
