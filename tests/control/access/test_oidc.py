"""Tests for OIDC authentication, with ID tokens from a real issuer on loopback."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.control.access.oidc.authenticator import OidcAuthenticator
from holdfast.control.access.oidc.keys import REFETCH_MIN_S, REFRESH_S
from holdfast.control.access.oidc.settings import ClaimMapping, OidcIssuer, issuer_from_flags
from tests.support import issuer as issuers


@dataclass
class _Clock:
    now: float

    def __call__(self) -> float:
        return self.now


@pytest.fixture(scope="module")
def issuer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[issuers.Issuer]:
    with issuers.serving(tmp_path_factory.mktemp("issuer")) as server:
        yield server


def _trusted_issuer(issuer: issuers.Issuer, **changed: Any) -> OidcIssuer:
    """Return the settings that trust `issuer`. `changed` overrides individual flags."""
    flags: dict[str, Any] = {
        "username": ClaimMapping("sub"), "groups": ClaimMapping("groups", "oidc:"), "required": [],
        "algorithms": ["RS256"], "ca": issuer.ca, **changed,
    }  # fmt: skip
    return issuer_from_flags(issuer.url, issuers.CLIENT, **flags)


@pytest.mark.parametrize(
    ("flags", "claims", "who"),
    [
        ({}, {"groups": ["a", "b"]}, Identity("URL#1", ("oidc:a", "oidc:b"))),
        ({}, {"groups": "a", "aud": ["x", "holdfast"]}, Identity("URL#1", ("oidc:a",))),
        ({"username": ClaimMapping("sub", "-")}, {}, Identity("1")),
        ({"username": ClaimMapping("name", "o:")}, {"name": "jane"}, Identity("o:jane")),
        ({"username": ClaimMapping("email")}, {"email": "j@x"}, Identity("j@x")),
        ({"required": ["hd=x", "a=b=c"]}, {"hd": "x", "a": "b=c"}, Identity("URL#1")),
        ({"algorithms": ["PS384"]}, {"algorithm": "PS384"}, Identity("URL#1")),
    ],
)
async def test_claims_are_mapped_to_an_identity(
    issuer: issuers.Issuer, flags: dict[str, Any], claims: dict[str, Any], who: Identity
) -> None:
    """`who` is the expected identity, in whose name "URL" stands for the issuer's URL.

    A token's `sub` claim is "1" by default. User names get the prefix "URL#" unless they come from
    the `email` claim or another prefix is given. The prefix "-" means none.
    """
    authenticator = OidcAuthenticator([_trusted_issuer(issuer, **flags)], time.time)
    token = issuer.token(**claims)
    assert authenticator.knows(token)
    wanted = Identity(who.name.replace("URL", issuer.url), who.groups)
    assert await authenticator.identify(token) == wanted


@pytest.mark.parametrize(
    ("flags", "claims", "why"),
    [
        ({}, {"aud": "other"}, "it is for a different audience"),
        ({}, {"exp": 1}, "it has expired"),
        ({}, {"exp": None}, "exp or nbf claim is missing"),
        ({}, {"nbf": 1 << 40}, "it is not valid yet"),
        ({}, {"sub": 5}, "is not a user name"),
        ({}, {"kid": "unknown"}, "no such key"),
        ({}, {"algorithm": "RS512"}, "it is not signed by RS256"),
        ({}, {"groups": {"a": "b"}}, "is not a list of groups"),
        ({"required": ["hd=x"]}, {"hd": "y"}, 'the claim "hd" is not "x"'),
        (
            {"username": ClaimMapping("email")},
            {"email": "j", "email_verified": False},
            "not verified",
        ),
        (
            {"username": ClaimMapping("name", "-")},
            {"name": "system:node:a"},
            "is reserved for the cluster",
        ),
        (
            {"groups": ClaimMapping("groups")},
            {"groups": ["system:masters"]},
            "is reserved for the cluster",
        ),
        (
            {"groups": ClaimMapping("groups")},
            {"groups": ["holdfast:federation-members"]},
            "is reserved for the cluster",
        ),
    ],
)
async def test_invalid_tokens_are_rejected(
    issuer: issuers.Issuer, flags: dict[str, Any], claims: dict[str, Any], why: str
) -> None:
    with pytest.raises(ApiError, match=why) as excinfo:
        await OidcAuthenticator([_trusted_issuer(issuer, **flags)], time.time).identify(
            issuer.token(**claims)
        )
    assert excinfo.value.reason is Reason.UNAUTHORIZED


async def test_keys_are_rotated_and_the_issuer_is_not_asked_for_each_token(
    issuer: issuers.Issuer,
) -> None:
    clock = _Clock(time.time())
    authenticator = OidcAuthenticator([_trusted_issuer(issuer)], clock)
    old = issuer.token(exp=clock.now + 2 * REFRESH_S)
    await authenticator.identify(old)
    request_count = len(issuer.asked)  # `asked` lists the requests that the issuer has received.
    issuer.new_key("second")
    new = issuer.token()
    for _ in range(3):
        with pytest.raises(ApiError, match="no such key"):
            await authenticator.identify(new)
    assert len(issuer.asked) == request_count, "unknown key IDs must not each cause a refetch"
    clock.now += REFETCH_MIN_S
    await authenticator.identify(new)
    with pytest.raises(ApiError, match="no such key"):
        await authenticator.identify(old)


async def test_unknown_issuer_and_forged_signature_are_rejected(issuer: issuers.Issuer) -> None:
    authenticator = OidcAuthenticator([_trusted_issuer(issuer)], time.time)
    assert not authenticator.knows(issuer.token(iss="https://elsewhere"))
    assert not authenticator.knows("no.token.atall")
    forger = issuers.Issuer(issuer.url)
    with pytest.raises(ApiError, match="signature does not match"):
        await authenticator.identify(forger.token(kid=next(iter(issuer.keys))))


async def test_issuer_with_an_untrusted_certificate_is_rejected(issuer: issuers.Issuer) -> None:
    authenticator = OidcAuthenticator([_trusted_issuer(issuer, ca="")], time.time)
    with pytest.raises(ApiError, match="the keys of its issuer are unknown"):
        await authenticator.identify(issuer.token())


def test_invalid_flags_are_reported() -> None:
    for url, client, changed, message in (
        ("https://a", "", {}, "must be set together"),
        ("http://a", "b", {}, "must begin with https"),
        ("https://a", "b", {"required": ["x"]}, "--oidc-required-claim x"),
        ("https://a", "b", {"algorithms": ["HS256"]}, "HS256 is not one of"),
    ):
        flags: dict[str, Any] = {"required": [], "algorithms": ["RS256"], **changed}
        with pytest.raises(ValueError, match=message):
            issuer_from_flags(url, client, ClaimMapping("sub"), ClaimMapping(""), ca="", **flags)
