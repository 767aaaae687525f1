"""Tests for the controller of Secrets of type kubernetes.io/service-account-token.

Such a Secret is populated with a token, and is deleted with its ServiceAccount.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from holdfast.control.controllers.serviceaccount_token import ACCOUNT_WAIT_S, TokenSecretController
from tests.support.world import World

ACCOUNT = {"metadata": {"name": "ci", "namespace": "default"}}
SECRET = {
    "type": "kubernetes.io/service-account-token",
    "metadata": {
        "name": "key",
        "namespace": "default",
        "annotations": {"kubernetes.io/service-account.name": "ci"},
    },
}


async def _start_cluster() -> World:
    world = await World().boot()
    world.start(
        TokenSecretController(b"CA", lambda account, secret: f"{account.metadata.name}/{secret}")
    )
    await world.create("secrets", SECRET)
    await world.settle()
    return world


async def test_a_secret_is_populated_when_its_account_is_created_later() -> None:
    world = await _start_cluster()
    await world.create("serviceaccounts", ACCOUNT)
    await world.wait(ACCOUNT_WAIT_S)
    secret, account = world.get("secrets", "key"), world.get("serviceaccounts", "ci")
    assert dict(secret.data) == {"token": b"ci/key", "ca.crt": b"CA", "namespace": b"default"}
    assert secret.metadata.annotations["kubernetes.io/service-account.uid"] == account.metadata.uid


async def test_a_secret_without_an_account_is_deleted() -> None:
    world = await _start_cluster()
    assert world.cache.list("secrets")
    await world.wait(ACCOUNT_WAIT_S)
    assert not world.cache.list("secrets")


async def test_a_secret_is_not_inherited_by_a_new_account_of_the_same_name() -> None:
    world = await _start_cluster()
    await world.create("serviceaccounts", ACCOUNT)
    await world.settle()
    await world.delete("serviceaccounts", "ci")
    await world.create("serviceaccounts", ACCOUNT)
    await world.settle()
    assert not world.cache.list("secrets")
