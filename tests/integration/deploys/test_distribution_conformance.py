"""Run the pull and push parts of OCI's conformance suite for registries, as a user with `edit`."""

import subprocess

import pytest

from holdfast.api import kubeconfig
from tests.clients import go_builds
from tests.support import hollow_cluster

MODULE = "github.com/opencontainers/distribution-spec/conformance"
VERSION = "v0.0.0-20260831232431-97274622c111"
OPTIONAL = "API_BLOBS_DELETE API_MANIFESTS_DELETE API_TAGS_DELETE API_REFERRER DATA_SHA512"
"""What the specification does not require, and Holdfast does not have."""


@pytest.mark.integration
@pytest.mark.timeout(900)
@pytest.mark.parametrize("workers", [0, 1])
def test_pull_and_push(tmp_path, workers):
    program = go_builds.build(f"oci-conformance-{VERSION}", f"{MODULE}@{VERSION}") / "conformance"
    with hollow_cluster.hollow_cluster(tmp_path, f"--api-workers={workers}") as admin:
        admin.run("user", "add", "ci", "-n", "conformance", f"--file={tmp_path}/ci")
        endpoint = kubeconfig.load((tmp_path / "ci",))
        (tmp_path / "ca.crt").write_bytes(endpoint.ca_pem)
        settings = {
            "OCI_REGISTRY": f"127.0.0.1:{admin.port - 1}",
            "SSL_CERT_FILE": f"{tmp_path}/ca.crt",
            "OCI_USERNAME": "ci",
            "OCI_PASSWORD": endpoint.token,
            "OCI_API_BLOBS_UPLOAD_CANCEL": "true",
            **{f"OCI_{name}": "false" for name in OPTIONAL.split()},
        }
        result = subprocess.run(
            [program], env=settings, cwd=tmp_path, capture_output=True, text=True
        )
    (tmp_path / "report.txt").write_text(result.stdout)
    assert "OCI Conformance Result: Pass" in result.stdout, result.stderr[:4000]
