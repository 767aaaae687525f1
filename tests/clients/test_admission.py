"""Test admission policies, Pod Security levels and admission webhooks through kubectl."""

from __future__ import annotations

import json

from tests.clients.conftest import Kubectl
from tests.support.webhook_servers import patched, serving_in_thread

API_VERSION = "admissionregistration.k8s.io/v1"
RULE = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "operations": ["CREATE", "UPDATE"],
    "resources": ["configmaps"],
}


def _manifest(kind: str, spec: dict[str, object]) -> str:
    return json.dumps(
        {"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": "small"}, "spec": spec}
    )


def test_a_policy_warns_and_then_refuses(kubectl: Kubectl) -> None:
    kubectl("create", "namespace", "ruled")
    validation = {"expression": "object.data.size() < 2", "message": "one key is enough"}
    rules = {"matchConstraints": {"resourceRules": [RULE]}, "validations": [validation]}
    selector = {"matchLabels": {"kubernetes.io/metadata.name": "ruled"}}
    binding = {"policyName": "small", "matchResources": {"namespaceSelector": selector}}
    kubectl("apply", "-f", "-", stdin=_manifest("ValidatingAdmissionPolicy", rules))
    try:
        warn_binding = _manifest(
            "ValidatingAdmissionPolicyBinding", {**binding, "validationActions": ["Warn"]}
        )
        kubectl("apply", "-f", "-", stdin=warn_binding)
        create_args = (
            "-n",
            "ruled",
            "create",
            "configmap",
            "--from-literal=a=1",
            "--from-literal=b=2",
        )
        result = kubectl.attempt(*create_args, "first")
        assert result.code == 0
        assert result.err.startswith(
            "Warning: Validation failed for ValidatingAdmissionPolicy 'small'"
        )
        deny_binding = _manifest(
            "ValidatingAdmissionPolicyBinding", {**binding, "validationActions": ["Deny"]}
        )
        kubectl("apply", "-f", "-", stdin=deny_binding)
        assert "denied request: one key is enough" in kubectl.refused(*create_args, "second")
        assert "<unset>" in kubectl("get", "validatingadmissionpolicy", "small")
    finally:
        kubectl("delete", "validatingadmissionpolicybinding,validatingadmissionpolicy", "small")


def test_a_namespace_enforces_a_pod_security_level(kubectl: Kubectl) -> None:
    kubectl("create", "namespace", "safe")
    kubectl("label", "namespace", "safe", "pod-security.kubernetes.io/enforce=restricted")
    refused = kubectl.refused("-n", "safe", "run", "web", "--image=nginx")
    assert 'violates PodSecurity "restricted:latest": allowPrivilegeEscalation' in refused
    result = kubectl.attempt("-n", "safe", "create", "deployment", "web", "--image=nginx")
    assert 'Warning: would violate PodSecurity "restricted:latest"' in result.err
    kubectl("delete", "namespace", "safe", "--wait=false")


def test_webhooks_mutate_and_reject(kubectl: Kubectl) -> None:
    """A separate control node process calls the webhooks over HTTPS."""
    selector = {"matchLabels": {"kubernetes.io/metadata.name": "hooked"}}
    kubectl("create", "namespace", "hooked")
    handlers_by_path = {
        "/mutate": lambda _: patched({"op": "add", "path": "/data/mark", "value": "1"}),
        "/validate": lambda request: {
            "allowed": request["object"]["data"].get("a") != "bad",
            "warnings": ["looked at"],
        },
    }
    with serving_in_thread(handlers_by_path) as server:
        for kind, path in (("Mutating", "/mutate"), ("Validating", "/validate")):
            webhook = {
                "name": f"{kind.lower()}.example.com",
                "clientConfig": server.client(path),
                "rules": [RULE],
                "namespaceSelector": selector,
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
            }
            metadata = {"name": "hooked"}
            kind = f"{kind}WebhookConfiguration"
            tree = {
                "apiVersion": API_VERSION,
                "kind": kind,
                "metadata": metadata,
                "webhooks": [webhook],
            }
            kubectl("apply", "-f", "-", stdin=json.dumps(tree))
        try:
            create_args = ("-n", "hooked", "create", "configmap")
            result = kubectl.attempt(*create_args, "first", "--from-literal=a=good")
            assert (result.code, result.err) == (0, "Warning: looked at\n")
            data_path = "jsonpath={.data}"
            output = kubectl("-n", "hooked", "get", "configmap", "first", "-o", data_path)
            assert json.loads(output) == {"a": "good", "mark": "1"}
            refused = kubectl.refused(*create_args, "second", "--from-literal=a=bad")
            assert 'admission webhook "validating.example.com" denied the request' in refused
        finally:
            kubectl(
                "delete", "mutatingwebhookconfiguration,validatingwebhookconfiguration", "hooked"
            )
    kubectl("delete", "namespace", "hooked", "--wait=false")
