"""Fixtures that run real Kubernetes clients against a control node process.

The cluster's nodes are hollow: as in Kubemark, they run no real containers. Tests that need kubectl
are skipped without it. Set HOLDFAST_KUBECTL to use one outside the PATH.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.clients import kubectl as programs
from tests.support.command_line import Result
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.issuer import CLIENT, Issuer, serving

TIMEOUT_S = 40
AUDIT_POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: Metadata, resources: [{resources: [secrets, serviceaccounts/token]}]}
- {level: RequestResponse, resources: [{resources: [configmaps]}]}
- {level: Metadata, userGroups: ["system:authenticated"]}
- {level: Metadata, nonResourceURLs: ["*"]}
"""


@dataclass(frozen=True)
class Kubectl:
    """A kubectl that uses the control node's kubeconfig, unchanged."""

    program: str
    cluster: HollowCluster
    """The cluster, whose `run` and `refused` methods call Holdfast's own CLI instead of kubectl."""

    def attempt(self, *arguments: str, stdin: str = "") -> Result:
        """Run a command that may fail."""
        result = subprocess.run(
            [self.program, *arguments],
            env=self.environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        return Result.of(result)

    def __call__(self, *arguments: str, stdin: str = "") -> str:
        """Run a command that must succeed, and return its standard output."""
        return self.attempt(*arguments, stdin=stdin).require_success()

    def refused(self, *arguments: str, stdin: str = "") -> str:
        """Run a command that must fail, and return its standard error."""
        result = self.attempt(*arguments, stdin=stdin)
        result.require_failure()
        return result.err

    @property
    def environment(self) -> dict[str, str]:
        # kubectl caches discovery by address, which an earlier cluster may have used. Python
        # clients may leave their key behind in temporary files.
        directory = self.cluster.kubeconfig.parent
        variables = {"KUBECACHEDIR": str(directory / "kubectl-cache"), "TMPDIR": str(directory)}
        return {**self.cluster.environment, **variables}


@pytest.fixture(scope="package")
def issuer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Issuer]:
    """Yield the OIDC issuer that the control node trusts."""
    with serving(tmp_path_factory.mktemp("issuer")) as server:
        yield server


@pytest.fixture(scope="package")
def shared_cluster(
    tmp_path_factory: pytest.TempPathFactory, issuer: Issuer
) -> Iterator[HollowCluster]:
    """Yield a running cluster, with audit logging and OIDC authentication enabled."""
    directory = tmp_path_factory.mktemp("cluster")
    policy = directory / "audit-policy.yaml"
    policy.write_text(AUDIT_POLICY)
    audit = (f"--audit-policy-file={policy}", f"--audit-log-path={directory / 'audit.log'}")
    ca = directory / "issuer-ca.pem"
    ca.write_text(issuer.ca)
    oidc = (
        f"--oidc-issuer-url={issuer.url}", f"--oidc-client-id={CLIENT}", f"--oidc-ca-file={ca}",
        "--oidc-username-claim=name", "--oidc-username-prefix=oidc:", "--oidc-groups-claim=groups",
    )  # fmt: skip
    with hollow_cluster(directory, *audit, *oidc) as instance:
        yield instance


@pytest.fixture(scope="module")
def kubectl(shared_cluster: HollowCluster) -> Kubectl:
    program = programs.host_program()
    if program is None:
        pytest.skip("no kubectl here: put one on the PATH, or name it in HOLDFAST_KUBECTL")
    return Kubectl(str(program), shared_cluster)


@pytest.fixture
def manifest(tmp_path: Path) -> Path:
    """Return a path to which a test can write a manifest."""
    return tmp_path / "manifest.yaml"
