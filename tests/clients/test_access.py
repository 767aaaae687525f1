"""Test authentication and RBAC through kubectl: roles, reviews, impersonation, CSRs and OIDC.

`refused` runs a command that must fail, and returns its error. `kubectl.cluster` runs Holdfast's
own CLI against the same cluster.
"""

from __future__ import annotations

import base64
import json
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api.tls import jwt
from tests.clients.conftest import Kubectl
from tests.support.issuer import Issuer


def _as_service_account(kubectl: Kubectl, account: str) -> Kubectl:
    """Return a kubectl that uses a service account's token."""
    token = kubectl("create", "token", account).strip()
    config = yaml.safe_load(kubectl.cluster.kubeconfig.read_text())
    config["users"][0]["user"] = {"token": token}
    path = kubectl.cluster.kubeconfig.with_name(f"{account}.kubeconfig")
    path.write_text(json.dumps(config))
    return replace(kubectl, cluster=replace(kubectl.cluster, kubeconfig=path))


@pytest.fixture(scope="module")
def robot(kubectl: Kubectl) -> Iterator[Kubectl]:
    """Yield a kubectl for a service account that can read pods, and read and create ConfigMaps."""
    kubectl("create", "serviceaccount", "robot")
    kubectl("create", "role", "settings", "--verb=get,list,create", "--resource=configmaps")
    kubectl(
        "create", "rolebinding", "settings", "--role=settings", "--serviceaccount=default:robot"
    )
    kubectl("create", "clusterrole", "podreader", "--verb=get,list", "--resource=pods,pods/log")
    kubectl(
        "create", "clusterrolebinding", "podreaders", "--clusterrole=podreader",
        "--serviceaccount=default:robot",
    )  # fmt: skip
    yield _as_service_account(kubectl, "robot")
    kubectl("delete", "clusterrolebinding/podreaders", "clusterrole/podreader")


def test_a_service_account_is_limited_to_its_roles(robot: Kubectl) -> None:
    robot("create", "configmap", "mine", "--from-literal=a=1")
    assert "mine" in robot("get", "configmaps", "-o", "name")
    robot("get", "pods", "-A")
    stderr = robot.refused("delete", "configmap", "mine")
    assert (
        'cannot delete resource "configmaps" in API group "" in the namespace "default"' in stderr
    )
    assert 'cannot list resource "secrets"' in robot.refused("get", "secrets")
    assert "cannot patch" in robot.refused("label", "configmap", "mine", "a=b")


def test_rbac_prevents_privilege_escalation(kubectl: Kubectl, robot: Kubectl) -> None:
    kubectl(
        "create", "rolebinding", "binders", "--clusterrole=admin", "--serviceaccount=default:robot"
    )
    robot("create", "rolebinding", "friends", "--clusterrole=edit", "--user=joe")
    escalate = ("create", "clusterrolebinding", "up", "--clusterrole=cluster-admin", "--user=joe")
    assert "cannot create resource" in robot.refused(*escalate)
    escalate = ("create", "rolebinding", "up", "--clusterrole=cluster-admin", "--user=joe")
    assert "permissions it does not hold" in robot.refused(*escalate)
    kubectl("delete", "rolebinding", "binders", "friends")


def test_roles_are_shown(kubectl: Kubectl) -> None:
    row = kubectl("get", "clusterrolebinding", "cluster-admin", "-o", "wide").splitlines()[1]
    assert "ClusterRole/cluster-admin" in row
    assert "system:masters" in row
    assert "pods/log" in kubectl("describe", "clusterrole", "view")


def test_roles_are_reconciled(kubectl: Kubectl, manifest: Path) -> None:
    manifest.write_text(
        "apiVersion: rbac.authorization.k8s.io/v1\n"
        "kind: Role\n"
        "metadata: {name: followers, namespace: default}\n"
        "rules:\n"
        '- {apiGroups: [""], resources: [configmaps], verbs: [watch]}\n'
    )
    kubectl("create", "role", "followers", "--verb=get", "--resource=configmaps")
    assert "reconciled" in kubectl("auth", "reconcile", "-f", str(manifest))
    verbs = kubectl("get", "role", "followers", "-o", "jsonpath={.rules[*].verbs[*]}").split()
    assert verbs == ["get", "watch"]


def test_auth_can_i_and_whoami(kubectl: Kubectl, robot: Kubectl) -> None:
    assert kubectl("auth", "can-i", "*", "*") == "yes\n"
    assert robot("auth", "can-i", "create", "configmaps") == "yes\n"
    assert robot.attempt("auth", "can-i", "delete", "configmaps").out == "no\n"
    assert "[get list]" in robot("auth", "can-i", "--list").replace("[list get]", "[get list]")
    output = robot("auth", "whoami")
    assert "system:serviceaccount:default:robot" in output
    assert "authentication.kubernetes.io/credential-id" in output


def test_impersonation(kubectl: Kubectl, robot: Kubectl) -> None:
    as_robot = "--as=system:serviceaccount:default:robot"
    kubectl("get", "configmaps", as_robot)
    assert 'cannot list resource "secrets"' in kubectl.refused("get", "secrets", as_robot)
    kubectl("get", "secrets", "--as=joe", "--as-group=system:masters", "--as-uid=7")
    assert 'cannot impersonate resource "users"' in robot.refused("get", "pods", "--as=joe")


def test_a_token_is_reviewed(kubectl: Kubectl) -> None:
    """Send a TokenReview, as an extension API server does."""
    token = kubectl("create", "token", "default", "--audience=vault").strip()
    review = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenReview",
        "spec": {"token": token, "audiences": ["vault", "else"]},
    }
    create_args = ("create", "-o", "json", "-f", "-")
    status = json.loads(kubectl(*create_args, stdin=json.dumps(review)))["status"]
    assert status["authenticated"] is True
    assert status["audiences"] == ["vault"]
    assert status["user"]["username"] == "system:serviceaccount:default:default"
    del review["spec"]["audiences"]  # type: ignore[attr-defined]
    status = json.loads(kubectl(*create_args, stdin=json.dumps(review)))["status"]
    assert "is for a different audience: vault" in status["error"]


def test_subject_access_review(kubectl: Kubectl) -> None:
    wanted = {"verb": "get", "resource": "pods", "namespace": "default"}
    review = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SubjectAccessReview",
        "spec": {"user": "joe", "groups": ["system:masters"], "resourceAttributes": wanted},
    }
    create_args = ("create", "-o", "json", "-f", "-")
    assert json.loads(kubectl(*create_args, stdin=json.dumps(review)))["status"]["allowed"] is True
    review["kind"], review["metadata"] = "LocalSubjectAccessReview", {"namespace": "kube-system"}
    assert "must match metadata.namespace" in kubectl.refused(
        *create_args, stdin=json.dumps(review)
    )


def test_tokens_can_be_verified_with_the_published_jwks(kubectl: Kubectl, robot: Kubectl) -> None:
    """Verify a token with the OpenID Connect discovery document and JWKS."""
    discovery = json.loads(robot("get", "--raw", "/.well-known/openid-configuration"))
    assert discovery["issuer"] == "https://kubernetes.default.svc"
    (key,) = json.loads(robot("get", "--raw", "/openid/v1/jwks"))["keys"]
    x, y = (int.from_bytes(base64.urlsafe_b64decode(key[name] + "="), "big") for name in "xy")
    public = ec.EllipticCurvePublicNumbers(x, y, ec.SECP256R1()).public_key()
    claims = jwt.verify(kubectl("create", "token", "default").strip(), public)
    assert claims["iss"] == discovery["issuer"]


def test_pods_find_the_api(kubectl: Kubectl) -> None:
    assert "kubernetes" in kubectl("get", "endpointslices", "-o", "name")
    assert "BEGIN CERTIFICATE" in kubectl("get", "configmap", "kube-root-ca.crt", "-o", "yaml")


def test_a_new_user_gets_a_certificate_through_a_csr(kubectl: Kubectl, tmp_path: Path) -> None:
    """Follow the usual steps: a key, a CSR, an approval and a kubeconfig."""
    files = {name: tmp_path / name for name in ("jane.key", "jane.csr", "jane.crt")}
    subprocess.run(
        [
            *(
                "openssl",
                "req",
                "-new",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-subj",
                "/CN=jane/O=devs",
            ),
            *("-keyout", files["jane.key"], "-out", files["jane.csr"]),
        ],
        check=True,
        capture_output=True,
    )
    request = {
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {"name": "jane"},
        "spec": {
            "request": base64.b64encode(files["jane.csr"].read_bytes()).decode(),
            "signerName": "kubernetes.io/kube-apiserver-client",
            "expirationSeconds": 86400,
            "usages": ["client auth"],
        },
    }
    kubectl("create", "-f", "-", stdin=json.dumps(request))
    assert kubectl("get", "csr").splitlines()[1].split()[2:] == [
        "kubernetes.io/kube-apiserver-client", "holdfast-admin", "24h", "Pending",
    ]  # fmt: skip
    assert "approved" in kubectl("certificate", "approve", "jane")
    assert "already Approved" in kubectl.refused("certificate", "deny", "jane")
    admin = kubectl.cluster
    assert "already Approved" in admin.refused("certificate", "deny", "jane")
    assert admin.run("certificate", "approve", "jane").endswith("/jane approved\n")
    kubectl("wait", "csr/jane", "--for=jsonpath={.status.certificate}", "--timeout=20s")
    encoded = kubectl("get", "csr", "jane", "-o", "jsonpath={.status.certificate}")
    files["jane.crt"].write_bytes(base64.b64decode(encoded))

    config = tmp_path / "kubeconfig"
    config.write_text(admin.kubeconfig.read_text())
    jane = replace(kubectl, cluster=replace(admin, kubeconfig=config))
    jane(
        "config", "set-credentials", "jane", "--embed-certs",
        f"--client-key={files['jane.key']}", f"--client-certificate={files['jane.crt']}",
    )  # fmt: skip
    jane("config", "set-context", "--current", "--user=jane")
    expected = {"username": "jane", "groups": ["devs", "system:authenticated"]}
    user_info = json.loads(jane("auth", "whoami", "-o", "json"))["status"]["userInfo"]
    assert {key: user_info[key] for key in expected} == expected
    assert 'User "jane" cannot list' in jane.refused("get", "pods")
    kubectl("create", "clusterrolebinding", "devs", "--clusterrole=view", "--group=devs")
    jane("get", "pods")
    assert "jane" in jane.cluster.run("auth", "whoami")
    kubectl("delete", "clusterrolebinding", "devs")
    admin.run("certificate", "revoke", "jane")
    assert "was revoked" in jane.cluster.refused("get", "pods")


def test_token_review_of_an_oidc_token(kubectl: Kubectl, issuer: Issuer) -> None:
    def authenticated_username(**spec: object) -> str:
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec}
        username_path = "jsonpath={.status.user.username}"
        return kubectl("create", "-o", username_path, "-f", "-", stdin=json.dumps(review))

    token = issuer.token(name="mary")
    assert authenticated_username(token=token) == "oidc:mary"
    assert not authenticated_username(token=token, audiences=["vault"])
    assert not authenticated_username(token=token[:-8] + "A" * 8)


def test_oidc_login_with_a_token_or_an_exec_plugin(
    kubectl: Kubectl, issuer: Issuer, tmp_path: Path
) -> None:
    """Log in with a static token, and with an exec plugin as `kubectl oidc-login` does."""
    token = issuer.token(name="mary", groups=["ops", "eu"])
    config = yaml.safe_load(kubectl.cluster.kubeconfig.read_text())
    path = tmp_path / "kubeconfig"
    mary = replace(kubectl, cluster=replace(kubectl.cluster, kubeconfig=path))
    credential = {
        "apiVersion": "client.authentication.k8s.io/v1",
        "kind": "ExecCredential",
        "status": {"token": token},
    }
    login = {
        "apiVersion": credential["apiVersion"],
        "command": "echo",
        "args": [json.dumps(credential)],
        "interactiveMode": "Never",
    }
    for user in ({"token": token}, {"exec": login}):
        config["users"][0]["user"] = user
        path.write_text(json.dumps(config))
        user_info = json.loads(mary("auth", "whoami", "-o", "json"))["status"]["userInfo"]
        assert user_info["username"] == "oidc:mary"
        assert user_info["groups"] == ["ops", "eu", "system:authenticated"]
    config["users"][0]["user"] = {"token": token}
    path.write_text(json.dumps(config))
    assert "oidc:mary" in mary.cluster.run("auth", "whoami")
    config["users"][0]["user"] = {"token": issuer.token(name="mary", aud="others")}
    path.write_text(json.dumps(config))
    assert "Unauthorized" in mary.refused("get", "pods") or "logged in" in mary.refused(
        "get", "pods"
    )
