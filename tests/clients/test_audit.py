"""Test the audit events for REST requests from kubectl and gRPC requests from `holdfast`.

`kubectl.cluster` runs the `holdfast` CLI against the same cluster, and `refused` runs a command
that must fail. The audit policy is in conftest.py.
"""

from __future__ import annotations

import http.client
import json
import ssl
from typing import Any

from tests.clients.conftest import Kubectl
from tests.support.waiting import until

TIMEOUT_S = 10.0


def _events(kubectl: Kubectl, **fields: Any) -> list[dict[str, Any]]:
    """Return the audit events with these fields, waiting because logging is asynchronous."""
    log = kubectl.cluster.kubeconfig.with_name("audit.log")

    def matching() -> list[dict[str, Any]]:
        events = map(json.loads, log.read_text().splitlines())
        return [event for event in events if _matches(event, fields)]

    return until(matching, f"an audit event with {fields}", TIMEOUT_S)


def _matches(event: dict[str, Any], fields: dict[str, Any]) -> bool:
    return all(
        _matches(event.get(key) or {}, value)
        if isinstance(value, dict)
        else event.get(key) == value
        for key, value in fields.items()
    )


def test_rest_and_grpc_requests_are_audited(kubectl: Kubectl) -> None:
    kubectl("create", "configmap", "by-kubectl", "--from-literal=a=1")
    kubectl.cluster.run("create", "configmap", "by-holdfast", "--from-literal=a=1")
    for name in ("by-kubectl", "by-holdfast"):
        (event,) = _events(kubectl, verb="create", objectRef={"name": name})
        assert event["user"]["username"] == "holdfast-admin"
        assert event["sourceIPs"] == ["127.0.0.1"]
        assert event["objectRef"] == {
            "resource": "configmaps", "namespace": "default", "name": name, "apiVersion": "v1",
        }  # fmt: skip
        assert (event["stage"], event["responseStatus"]["code"]) == ("ResponseComplete", 201)
        assert event["requestObject"]["data"] == {"a": "1"}
        response = event["responseObject"]
        assert response["kind"] == "ConfigMap" and response["metadata"]["uid"]
        assert "managedFields" not in response["metadata"]


def test_denials_and_impersonation_are_audited(kubectl: Kubectl) -> None:
    kubectl.refused("delete", "node", "node-0", "--as=joe", "--as-group=ops")
    kubectl.cluster.refused("delete", "node", "node-0", "--as=joe")
    events = _events(kubectl, verb="delete", objectRef={"resource": "nodes"})
    assert len(events) == 2
    for event in events:
        assert event["user"]["username"] == "holdfast-admin"
        assert event["impersonatedUser"]["username"] == "joe"
        assert event["responseStatus"]["code"] == 403
        assert 'User "joe" cannot delete' in event["responseStatus"]["message"]


def test_secrets_and_tokens_are_not_logged(kubectl: Kubectl) -> None:
    kubectl("create", "secret", "generic", "hidden", "--from-literal=password=so-secret")
    kubectl("create", "serviceaccount", "holder")
    token = kubectl("create", "token", "holder").strip()
    (event,) = _events(kubectl, verb="create", objectRef={"name": "hidden"})
    assert event["level"] == "Metadata" and "requestObject" not in event
    _events(kubectl, verb="create", objectRef={"name": "holder", "subresource": "token"})
    text = kubectl.cluster.kubeconfig.with_name("audit.log").read_text()
    assert token not in text
    assert "c28tc2VjcmV0" not in text  # "so-secret" in base64


def test_unauthenticated_and_non_resource_requests_are_audited(kubectl: Kubectl) -> None:
    tls = ssl._create_unverified_context()
    port = kubectl.cluster.port - 1  # the REST API listens one port below the gRPC API
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=tls, timeout=10)
    connection.request("GET", "/api/v1/namespaces/default/pods", headers={"User-Agent": "stranger"})
    assert connection.getresponse().status == 401
    connection.close()
    (event,) = _events(kubectl, userAgent="stranger")
    assert event["user"] == {} and event["responseStatus"]["code"] == 401
    kubectl.cluster.run("token", "list")
    _events(kubectl, requestURI="/holdfast.api.rpc.v1.Access/ListTokens", verb="post")


def test_watches_are_audited_when_they_start(kubectl: Kubectl) -> None:
    kubectl("wait", "node/node-0", "--for=condition=Ready", "--timeout=20s")
    watch_events = _events(kubectl, verb="watch", stage="ResponseStarted")
    assert all(event["responseStatus"]["code"] == 200 for event in watch_events)


ANNOTATING_POLICY = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: noting}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods],
       resourceNames: [noted]}
  validations: [{expression: "false", message: one}, {expression: "false", message: two}]
  auditAnnotations: [{key: name, valueExpression: string(object.metadata.name)}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: noting}
spec: {policyName: noting, validationActions: [Audit]}
"""
"""An admission policy that only adds audit annotations, for the pod named "noted"."""


def test_admission_adds_audit_annotations(kubectl: Kubectl) -> None:
    holdfast = kubectl.cluster.inside("noting")  # the CLI, working in a new namespace
    holdfast.run("label", "namespace", "noting", "pod-security.kubernetes.io/audit=restricted")
    holdfast.run("apply", "-f", "-", stdin=ANNOTATING_POLICY)
    kubectl("run", "-n", "noting", "noted", "--image=busybox", "--dry-run=server")
    holdfast.run("delete", "-f", "-", stdin=ANNOTATING_POLICY)
    (event,) = _events(kubectl, verb="create", objectRef={"name": "noted"})
    annotations = event["annotations"]
    assert annotations["noting/name"] == "noted"
    assert "would violate" in annotations["pod-security.kubernetes.io/audit-violations"]
    failures = json.loads(annotations["validation.policy.admission.k8s.io/validation_failure"])
    assert [failure["message"] for failure in failures] == ["one", "two"]
