"""Tests for the controllers that sign and clean up CertificateSigningRequests.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

import base64
from pathlib import Path
from random import Random
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from holdfast.api.identity import Identity
from holdfast.api.objects.rules.certificate_requests import RESOURCE
from holdfast.api.tls import certificates
from holdfast.control.access.ca import open_ca
from holdfast.control.access.client_signer import issue_certificate
from holdfast.control.controllers.certificates import CsrCleanerController, CsrSigningController
from tests.support.certificates import certificate_request
from tests.support.world import World

CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"


@pytest.fixture
def signing(world: World, tmp_path: Path) -> World:
    """Return the cluster with the signing and cleaning controllers started."""
    ca = open_ca(tmp_path, lambda: world.now, Random(1))
    world.start(
        CsrSigningController(lambda spec: issue_certificate(ca, spec)), CsrCleanerController()
    )
    return world


def _request(request: bytes, **spec: Any) -> dict[str, Any]:
    fields = {"signerName": CLIENT_SIGNER, "usages": ["client auth"], **spec}
    encoded = base64.b64encode(request).decode()
    return {"metadata": {"name": "jane"}, "spec": {"request": encoded, **fields}}


async def _decide(world: World, type_: str) -> Any:
    """Add the condition `type_`, such as "Approved", run the controllers and return the status."""

    def decide(request: Any) -> None:
        request.status.conditions.add(type=type_, status="True")

    await world.change(RESOURCE, "jane", decide, "approval")
    await world.settle()
    return world.get(RESOURCE, "jane").status


async def test_an_approved_request_gets_its_certificate(signing: World) -> None:
    key = rsa.generate_private_key(65537, 2048)
    csr = certificate_request("jane", "devs", "ops", key=key, alternative="jane.example")
    usages = ["client auth", "digital signature"]
    await signing.create(RESOURCE, _request(csr, usages=usages, expirationSeconds=7200))
    await signing.settle()
    status = await _decide(signing, "Approved")
    certificate = certificates.from_pem(status.certificate)
    assert certificate.identity == Identity("jane", ("devs", "ops"))
    assert certificate.x509.public_key() == key.public_key()
    assert (certificate.not_before, certificate.not_after) == (signing.now, signing.now + 7200)
    assert certificate.issued_at_ms == signing.now * 1000, "revocation relies on the issue time"
    names = certificate.x509.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["jane.example"]
    use = certificate.x509.extensions.get_extension_for_class(x509.KeyUsage).value
    assert use.digital_signature and not use.key_encipherment


@pytest.mark.parametrize(
    ("name", "bits", "usages", "why"),
    [
        ("jane", 2048, ["server auth"], "invalid usage for client certificate: server auth"),
        ("jane", 2048, ["digital signature"], "missing required usage"),
        ("jane", 1024, ["client auth"], "the RSA key has 1024 bits"),
        ("", 2048, ["client auth"], "one common name"),
    ],
)
async def test_unsignable_request_fails_with_a_reason(
    signing: World, name: str, bits: int, usages: list[str], why: str
) -> None:
    key = rsa.generate_private_key(65537, bits)
    await signing.create(RESOURCE, _request(certificate_request(name, key=key), usages=usages))
    status = await _decide(signing, "Approved")
    assert not status.certificate
    failed = status.conditions[1]
    assert (failed.type, failed.reason) == ("Failed", "SignerValidationFailure")
    assert why in failed.message


@pytest.mark.parametrize(
    ("decision", "signer", "hours"),
    [
        ("", CLIENT_SIGNER, 24),
        ("Denied", CLIENT_SIGNER, 1),
        ("Approved", CLIENT_SIGNER, 1),
        ("Approved", "a.b/c", 24),
    ],
)
async def test_requests_are_deleted_after_their_retention_period(
    signing: World, decision: str, signer: str, hours: int
) -> None:
    await signing.create(RESOURCE, _request(certificate_request("jane"), signerName=signer))
    await signing.settle()
    if decision:
        await _decide(signing, decision)
    await signing.wait(hours * 3600 - 1)
    assert signing.get(RESOURCE, "jane") is not None
    await signing.wait(1)
    assert signing.get(RESOURCE, "jane") is None
