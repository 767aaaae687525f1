"""Test which pull secrets are tried for an image. The cases follow the kubelet's keyring."""

from __future__ import annotations

import base64

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.images import keyring
from holdfast.runtime.interface import RegistryCredentials
from tests.node.images.pull_secrets import DOCKERCFG, JSON, secret


def entry(user: str) -> dict[str, str]:
    return {"username": user, "password": "p"}


@pytest.mark.parametrize(
    ("pattern", "image", "matches"),
    [
        ("quay.io", "quay.io/team/app:1", True),
        ("quay.io", "quay.io:443/team/app", False),
        ("localhost:5000", "localhost:5000/app@sha256:ab", True),
        ("localhost:5000", "localhost/app", False),
        ("https://quay.io/v1/", "quay.io/app", True),
        ("http://quay.io/v2/team", "quay.io/team/app", True),
        ("quay.io/team", "quay.io/team/app", True),
        ("quay.io/team", "quay.io/other/app", False),
        ("*.quay.io", "eu.quay.io/app", True),
        ("*.quay.io", "quay.io/app", False),
        ("*.quay.io", "a.b.quay.io/app", False),
        ("registry*.io", "registry-1.io/app", True),
        ("https://index.docker.io/v1/", "nginx", True),
        ("https://index.docker.io/v1/", "team/app:2", True),
        ("docker.io", "nginx", True),
        ("https://index.docker.io/v1/", "quay.io/nginx", False),
        ("https://[broken", "quay.io/nginx", False),
    ],
)
def test_registry_patterns_match_images(pattern: str, image: str, matches: bool) -> None:
    """`pattern` is the registry pattern under which the Secret lists the credentials."""
    assert keyring.credentials_for(image, [secret({pattern: entry("u")})]) == (
        (RegistryCredentials("u", "p"),) if matches else ()
    )


def test_the_longer_name_is_tried_first_then_the_order_of_secrets() -> None:
    first = secret({"quay.io": entry("host"), "quay.io/team": entry("team")})
    second = secret(
        {"quay.io": {"auth": base64.b64encode(b"old:p:q").decode().rstrip("=")}}, DOCKERCFG
    )
    credentials = keyring.credentials_for("quay.io/team/app", [first, second, first])
    assert credentials == (
        RegistryCredentials("team", "p"),
        RegistryCredentials("host", "p"),
        RegistryCredentials("old", "p:q"),
    )


def test_other_secret_types_are_ignored() -> None:
    other = core.Secret(type="Opaque")
    other.data[".dockerconfigjson"] = b"no JSON"
    assert keyring.credentials_for("quay.io/app", [other, core.Secret(type=JSON)]) == ()


@pytest.mark.parametrize(
    "auths", ["text", ["quay.io"], {"quay.io": 5}, {"quay.io": {"auth": "c2VjcmV0"}},
              {"quay.io": {"auth": "ä"}}, {"quay.io": {"auth": 7}}, {"quay.io": {"username": 7}}]
)  # fmt: skip
def test_invalid_secret_is_named_without_revealing_its_content(auths: object) -> None:
    with pytest.raises(ValueError, match='secret "pull" does not hold') as excinfo:
        keyring.credentials_for("quay.io/app", [secret(auths)])
    assert excinfo.value.__cause__ is None


def test_credentials_are_not_printed() -> None:
    assert (
        "word" not in f"{RegistryCredentials('u', 'word')} {[RegistryCredentials('u', 'word')]!r}"
    )


def test_auth_may_have_the_line_breaks_that_base64_writes() -> None:
    auth = base64.encodebytes(b"robot:" + b"x" * 90).decode()
    credentials = keyring.credentials_for("quay.io/app", [secret({"quay.io": {"auth": auth}})])
    assert credentials == (RegistryCredentials("robot", "x" * 90),)
