"""Tests for impersonation: the permissions it needs and the identity that results."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.objects.rbac_subjects import CLUSTER_BINDINGS, CLUSTER_ROLES
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.access.impersonation import HEADERS_MAX, impersonate
from tests.control.access.server import AccessServer, Clock, access_server, channel
from tests.support.fake_cache import FakeCache

ADMIN = Identity("admin", ("system:masters",))
JANE = Identity("jane")


@pytest.fixture
def world() -> FakeCache:
    """Return a fake cache in which Jane may impersonate only the user joe and the scope "view"."""
    world = FakeCache()
    role, binding = rbac.ClusterRole(), rbac.ClusterRoleBinding()
    role.metadata.name = binding.metadata.name = "acts"
    role.rules.add(
        verbs=["impersonate"], apiGroups=[""], resources=["users"], resourceNames=["joe"]
    )
    role.rules.add(
        verbs=["impersonate"], apiGroups=["authentication.k8s.io"],
        resources=["userextras/scopes"], resourceNames=["view"],
    )  # fmt: skip
    binding.roleRef.kind, binding.roleRef.name = "ClusterRole", "acts"
    binding.subjects.add(kind="User", name="jane")
    world.add(CLUSTER_ROLES, role)
    world.add(CLUSTER_BINDINGS, binding)
    return world


def _impersonate(world: FakeCache, caller: Identity, **impersonation: str) -> Identity:
    """Return the resulting identity. Each keyword argument becomes an Impersonate-* header."""
    headers = [
        (f"impersonate-{name.replace('_', '-')}", value) for name, value in impersonation.items()
    ]
    return impersonate(caller, headers, world)


def test_impersonated_user_has_the_requested_groups(world: FakeCache) -> None:
    assert _impersonate(world, ADMIN, user="joe").groups == ("system:authenticated",)
    assert _impersonate(world, ADMIN, user="joe", group="devs").groups == (
        "devs",
        "system:authenticated",
    )
    robot = _impersonate(world, ADMIN, user="system:serviceaccount:ci:robot")
    assert robot.groups[:2] == ("system:serviceaccounts", "system:serviceaccounts:ci")
    assert _impersonate(world, ADMIN, user="system:anonymous").groups == ("system:unauthenticated",)


def test_each_impersonated_attribute_needs_permission(world: FakeCache) -> None:
    joe = _impersonate(world, JANE, user="joe", extra_scopes="view")
    assert joe.extra == (("scopes", ("view",)),)
    for headers in (
        {"user": "ann"},
        {"user": "system:serviceaccount:ci:robot"},
        {"user": "joe", "group": "system:masters"},
        {"user": "joe", "uid": "7"},
        {"user": "joe", "extra_scopes": "all"},
    ):
        with pytest.raises(ApiError, match="cannot impersonate") as refused:
            _impersonate(world, JANE, **headers)
        assert refused.value.reason is Reason.FORBIDDEN


def test_missing_user_or_too_many_headers_is_rejected(world: FakeCache) -> None:
    with pytest.raises(ApiError, match="must name a user"):
        _impersonate(world, ADMIN, group="devs")
    with pytest.raises(ApiError, match="at most"):
        impersonate(ADMIN, [("impersonate-user", "joe")] * (HEADERS_MAX + 1), world)


@pytest.fixture
async def auth(tmp_path: Path) -> AsyncIterator[AccessServer]:
    """Yield a control node's running authentication stack, with TLS listeners."""
    async with access_server(tmp_path, Clock(time.time())) as opened:
        yield opened


async def test_certificate_cannot_be_renewed_through_impersonation(auth: AccessServer) -> None:
    """The certificate would outlive the permission to impersonate."""
    async with channel(auth.mtls_address, auth.admin()) as connection:
        renew: Any = connection.unary_unary("/holdfast.api.rpc.v1.Access/Renew")
        with pytest.raises(grpc.aio.AioRpcError, match="cannot be renewed through impersonation"):
            await renew(b"", metadata=(("impersonate-user", "joe"),), timeout=5)
