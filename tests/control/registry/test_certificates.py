"""Tests for writes of CertificateSigningRequests.

The registry records the requester's identity. Approving and signing need separate permissions.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.certificates.v1 import certificates_pb2 as certificates
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, with_authenticated_group
from holdfast.api.objects import signers
from holdfast.api.objects.rbac_subjects import CLUSTER_BINDINGS, CLUSTER_ROLES
from holdfast.api.objects.rules.certificate_requests import RESOURCE
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.registry import Intent, IntentVerb, WriteResult
from tests.support.certificates import certificate_request
from tests.support.registry import START, RegistryLab

JANE = with_authenticated_group(Identity("jane", ("devs",), "7", (("from", ("here", "there")),)))


def request(name: str = "jane", *groups: str) -> certificates.CertificateSigningRequest:
    """Return a valid request for the signer kubernetes.io/kube-apiserver-client."""
    csr = certificates.CertificateSigningRequest()
    csr.metadata.name = name
    csr.spec.request = certificate_request(name, *groups)
    csr.spec.signerName, csr.spec.usages[:] = signers.CLIENTS, ["client auth"]
    return csr


async def _as_jane(cluster: RegistryLab, intent: Intent) -> WriteResult | ApiError:
    return (await cluster.registry.commit([intent], JANE))[0]


async def _grant(cluster: RegistryLab, verb: str, name: str) -> None:
    """Allow Jane the `verb`, such as "approve" or "sign", on the signer `name`."""
    role, binding = rbac.ClusterRole(), rbac.ClusterRoleBinding()
    role.metadata.name = binding.metadata.name = binding.roleRef.name = verb
    role.rules.add(
        verbs=[verb], apiGroups=["certificates.k8s.io"], resources=["signers"], resourceNames=[name]
    )
    binding.roleRef.kind = "ClusterRole"
    binding.subjects.add(kind="User", name="jane")
    await cluster.create(CLUSTER_ROLES, role)
    await cluster.create(CLUSTER_BINDINGS, binding)


async def test_requester_is_recorded_and_immutable(env: RegistryLab) -> None:
    forged = request()
    forged.spec.username, forged.spec.uid, forged.spec.groups[:] = "root", "0", ["system:masters"]
    forged.status.conditions.add(type="Approved", status="True")
    result = await _as_jane(env, Intent(IntentVerb.CREATE, RESOURCE, "", "", forged))
    assert isinstance(result, WriteResult)
    stored = env.copy(RESOURCE, "jane", "")
    spec = stored.spec
    assert (spec.username, spec.uid) == ("jane", "7")
    assert list(spec.groups) == ["devs", "system:authenticated"]
    assert list(spec.extra["from"].items) == ["here", "there"]
    assert not stored.status.conditions
    changed = env.copy(RESOURCE, "jane", "")
    changed.spec.username, changed.spec.signerName = "root", "a.b/c"
    changed.metadata.labels["a"] = "b"
    changed.status.certificate = b"x"
    updated = (await env.update(RESOURCE, changed)).message
    assert (updated.spec, updated.status) == (stored.spec, stored.status)
    assert updated.metadata.labels.get("a") == "b"


@pytest.mark.parametrize("group", signers.RESERVED)
async def test_request_for_a_reserved_group_is_forbidden(env: RegistryLab, group: str) -> None:
    with pytest.raises(ApiError, match=f"signer with {group} group is not allowed") as excinfo:
        await env.create(RESOURCE, request("jane", "devs", group))
    assert excinfo.value.reason is Reason.FORBIDDEN


def _with_condition(cluster: RegistryLab, type_: str) -> Any:
    """Return a copy of Jane's request with a true condition of the given type, such as Approved."""
    message = cluster.copy(RESOURCE, "jane", "")
    message.status.conditions.add(type=type_, status="True")
    return message


async def test_approving_needs_its_own_permission(env: RegistryLab) -> None:
    await env.create(RESOURCE, request())
    approval = Intent(
        IntentVerb.UPDATE, RESOURCE, "", "jane", _with_condition(env, "Approved"), "approval"
    )
    refused = await _as_jane(env, approval)
    assert isinstance(refused, ApiError)
    assert "user not permitted to approve requests with signerName" in refused.message
    await _grant(env, "approve", "kubernetes.io/*")
    assert isinstance(await _as_jane(env, approval), WriteResult)
    condition = env.get(RESOURCE, "jane", "").status.conditions[0]
    assert condition.lastUpdateTime.seconds == condition.lastTransitionTime.seconds == START
    denial = Intent(
        IntentVerb.UPDATE, RESOURCE, "", "jane", _with_condition(env, "Denied"), "approval"
    )
    result = await _as_jane(env, denial)
    assert isinstance(result, ApiError)
    assert "mutually exclusive" in result.message


async def test_signer_cannot_approve_and_status_updates_are_validated(env: RegistryLab) -> None:
    await env.create(RESOURCE, request())
    await _grant(env, "sign", signers.CLIENTS)
    approval_via_status = Intent(
        IntentVerb.UPDATE, RESOURCE, "", "jane", _with_condition(env, "Approved"), "status"
    )
    refused = await _as_jane(env, approval_via_status)
    assert isinstance(refused, ApiError)
    assert 'updates may not add a condition of type "Approved"' in refused.message
    failure_via_status = Intent(
        IntentVerb.UPDATE, RESOURCE, "", "jane", _with_condition(env, "Failed"), "status"
    )
    assert isinstance(await _as_jane(env, failure_via_status), WriteResult)
    cleared = env.copy(RESOURCE, "jane", "")
    cleared.status.Clear()
    with pytest.raises(ApiError, match='may not remove a condition of type "Failed"'):
        await env.update(RESOURCE, cleared, "status")
    invalid_certificate = env.copy(RESOURCE, "jane", "")
    invalid_certificate.status.certificate = b"x"
    with pytest.raises(ApiError, match="at least one CERTIFICATE PEM block"):
        await env.update(RESOURCE, invalid_certificate, "status")


@pytest.mark.parametrize("subresource", ["approval", "status"])
async def test_subresource_updates_carry_annotations(env: RegistryLab, subresource: str) -> None:
    await env.create(RESOURCE, request())
    sent = env.copy(RESOURCE, "jane", "")
    sent.metadata.annotations["by"] = "ann"
    assert (await env.update(RESOURCE, sent, subresource)).message.metadata.annotations == {
        "by": "ann"
    }
    sent.metadata.annotations["no name"] = ""
    with pytest.raises(ApiError, match=r"metadata\.annotations"):
        await env.update(RESOURCE, sent, subresource)
