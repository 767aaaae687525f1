"""Test `auth whoami`, `auth can-i` and impersonation.

The fixture `shared_cluster` is the test cluster that all CLI tests share (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message.
"""

from __future__ import annotations

import json

from tests.support.hollow_cluster import HollowCluster

AS_SERVICE_ACCOUNT = "--as=system:serviceaccount:default:default"


def test_whoami(shared_cluster: HollowCluster) -> None:
    head, *rows = shared_cluster.run("auth", "whoami").splitlines()
    assert head.split() == ["ATTRIBUTE", "VALUE"]
    assert rows[0].split() == ["Username", "holdfast-admin"]
    assert rows[1].split(maxsplit=1)[1] == "[system:masters system:authenticated]"
    tree = json.loads(shared_cluster.run("auth", "whoami", AS_SERVICE_ACCOUNT, "-o", "json"))
    assert tree["kind"] == "SelfSubjectReview"
    assert "system:serviceaccounts:default" in tree["status"]["userInfo"]["groups"]


def test_can_i(shared_cluster: HollowCluster) -> None:
    assert shared_cluster.run("auth", "can-i", "create", "deploy") == "yes\n"
    assert shared_cluster.run("auth", "can-i", "get", "/metrics") == "yes\n"
    denied = shared_cluster.attempt(
        "auth", "can-i", "get", "pods", "--subresource=log", AS_SERVICE_ACCOUNT
    )
    assert (denied.code, denied.out) == (1, "no\n")
    assert (
        shared_cluster.attempt("auth", "can-i", "get", "pods", "-q", AS_SERVICE_ACCOUNT).out == ""
    )
    assert shared_cluster.run("auth", "can-i", "get", "/api", AS_SERVICE_ACCOUNT) == "yes\n"
    unknown = shared_cluster.attempt("auth", "can-i", "get", "unicorns")
    assert "doesn't have a resource type" in unknown.err
    assert unknown.out == "yes\n"
    assert "can-i create pods" in shared_cluster.refused("auth", "can-i", "create", code=2)


def test_can_i_list(shared_cluster: HollowCluster) -> None:
    rows = shared_cluster.run("auth", "can-i", "--list", AS_SERVICE_ACCOUNT).splitlines()
    assert rows[0].split() == ["Resources", "Non-Resource", "URLs", "Resource", "Names", "Verbs"]
    by_resource = {row.split()[0]: row.split()[-1] for row in rows[1:]}
    assert by_resource["selfsubjectreviews.authentication.k8s.io"] == "[create]"
    first_row = shared_cluster.run("auth", "can-i", "--list", "--no-headers").splitlines()[0]
    assert first_row.split() == ["*.*", "[]", "[]", "[*]"]


def test_impersonation(shared_cluster: HollowCluster) -> None:
    shared_cluster.run("get", "nodes")
    stderr = shared_cluster.refused("--as", "joe", "get", "nodes")
    assert 'User "joe" cannot list resource "nodes"' in stderr
    shared_cluster.run("get", "nodes", "--as=joe", "--as-group=system:masters")
    assert "must name a user" in shared_cluster.refused("get", "nodes", "--as-group=system:masters")
    assert "ASCII" in shared_cluster.refused("get", "nodes", "--as=jürgen", code=2)
