"""Provide a cluster that trusts a test issuer and keeps an audit log."""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import replace

import pytest
import yaml

from tests.control.dashboard.browser import browser_for
from tests.support import hollow_cluster
from tests.support import issuer as issuers

AUDIT_POLICY = "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}"
_numbers = itertools.count(1)


@pytest.fixture(scope="package")
def issuer(tmp_path_factory):
    with issuers.serving(tmp_path_factory.mktemp("issuer")) as instance:
        instance.client_secret = "s3cret"
        yield instance


@pytest.fixture(scope="package")
def shared_cluster(tmp_path_factory, issuer):
    directory = tmp_path_factory.mktemp("cluster")
    files = {
        "oidc-ca-file": issuer.ca,
        "oidc-client-secret-file": issuer.client_secret + "\n",
        "audit-policy-file": AUDIT_POLICY,
    }
    flags = [f"--oidc-issuer-url={issuer.url}", f"--oidc-client-id={issuers.CLIENT}"]
    flags += ["--oidc-username-claim=email", f"--audit-log-path={directory / 'audit.log'}"]
    for flag, text in files.items():
        (directory / flag).write_text(text)
        flags.append(f"--{flag}={directory / flag}")
    with hollow_cluster.hollow_cluster(directory, *flags) as instance:
        yield instance


@pytest.fixture
def cluster(shared_cluster):
    """Return the cluster with a new namespace."""
    return shared_cluster.inside(f"test-{next(_numbers)}")


@pytest.fixture
def run(cluster):
    """Return a function that runs a `holdfast` command as the administrator."""
    return lambda *arguments, **options: asyncio.to_thread(cluster.run, *arguments, **options)


@pytest.fixture
def viewer(cluster):
    """Return the cluster as a ServiceAccount that may view the test's namespace."""
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "viewer"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [{"kind": "ServiceAccount", "name": "viewer", "namespace": cluster.namespace}],
    }
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "viewer"}}
    cluster.run("apply", "-f", "-", stdin=yaml.safe_dump_all([account, binding]))
    tree = yaml.safe_load(cluster.kubeconfig.read_text())
    tree["users"][0]["user"] = {"token": cluster.run("create", "token", "viewer").strip()}
    path = cluster.kubeconfig.with_suffix(".viewer")
    path.write_text(yaml.safe_dump(tree))
    return replace(cluster, kubeconfig=path)


@pytest.fixture
async def browser(shared_cluster):
    async with browser_for(shared_cluster) as instance:
        yield instance


@pytest.fixture
async def page(browser, cluster):
    """Return the administrator's socket."""
    async with browser.page(await browser.sign_in(cluster)) as instance:
        yield instance
