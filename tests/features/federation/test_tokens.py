"""Test the tokens with which members call each other."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation
from holdfast.api.identity import Identity
from holdfast.control.features.federation.federation_tokens import (
    MemberTokenSource,
    MemberTokenVerifier,
    signing_key,
)
from tests.features.federation import clusters
from tests.features.federation.clusters import NOW, ORIGINAL_ID, RESTORED_ID
from tests.support.fake_cache import FakeCache


def _verifier(cluster_id_of_us: str = ORIGINAL_ID) -> MemberTokenVerifier:
    world, members = FakeCache(), clusters.stored("eu")
    members[1].spec.clusterID = cluster_id_of_us
    for member in members:
        world.add(federation.RESOURCE, member)
    return MemberTokenVerifier(world, lambda: NOW)


def _token(signer: str = "us", now: float = NOW, **changes: Any) -> str:
    claims = {"federation_id": clusters.FEDERATION_ID, "name": "us", "audience": "eu"}
    claims |= {"cluster_id": ORIGINAL_ID, **changes}
    source = MemberTokenSource(signing_key(clusters.authority(signer)), lambda: now, **claims)
    return source.authorization().removeprefix("Bearer ")


@pytest.mark.parametrize("cluster_id", [ORIGINAL_ID, RESTORED_ID])
def test_a_member_is_identified_also_after_a_restore(cluster_id: str) -> None:
    expected = Identity("holdfast:federation:us", ("holdfast:federation-members",))
    assert _verifier().identify(_token(cluster_id=cluster_id)) == expected


def test_a_cluster_that_was_replaced_by_its_restore_is_no_member() -> None:
    assert _verifier(RESTORED_ID).listed_member(_token()) == ""


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"audience": "asia"}, "meant for another cluster"),
        ({"federation_id": "other"}, "not a member of the caller's federation"),
        ({"now": NOW - 3600}, "clocks"),
        ({"now": NOW + 3601}, "clocks"),
        ({"signer": "asia"}, "not in this cluster's list"),
        ({"name": "stranger"}, "not in this cluster's list"),
        ({"signer": "eu", "name": "eu"}, "not in this cluster's list"),
    ],
)
def test_rejected_tokens(changes: dict[str, Any], expected: str) -> None:
    with pytest.raises(ApiError, match=expected):
        _verifier().identify(_token(**changes))


def test_an_open_stream_depends_on_the_membership_and_not_on_the_expiry() -> None:
    world, (local, caller, *_) = FakeCache(), clusters.stored("eu")
    expired = _token(now=NOW - 3600)
    world.add(federation.RESOURCE, local)
    with pytest.raises(ApiError, match="not in this cluster's list"):
        _verifier().check_revocation(expired, world)
    world.add(federation.RESOURCE, caller)
    _verifier().check_revocation(expired, world)
