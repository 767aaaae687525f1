"""Tests that one namespace cannot take over another's host, and for the warnings on apply."""

from __future__ import annotations

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.ingress.annotations import SHARE_ANNOTATION
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.networking.v1.networking_pb2 import Ingress
from holdfast.control.features.gateway.controllers.ingress.translation import may_use_host
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.ingress_world import (
    HOST,
    NAMESPACES,
    IngressWorld,
    Tree,
    backend,
    ingress,
    key_pair,
    path,
    secret,
)
from tests.support.world import ADMIN


@pytest.mark.parametrize(
    ("owned", "wanted"),
    [(HOST, HOST), ("*.example", HOST), ("*.example", "*.example"), ("", "")],
)
async def test_the_oldest_ingress_owns_a_host(world: IngressWorld, owned: str, wanted: str) -> None:
    await world.apply(secret("cert", key_pair(), "other"), resource="secrets")
    late = ingress("other/late", path("/b"), host=wanted, tls=[{"secretName": "cert"}])
    await world.apply(ingress("owner", host=owned), late)
    assert (world.rules("other/late", wanted), world.tls_hosts()) == ([], {})
    assert not world.rules("owner", owned)[0].redirect_to_https
    assert world.status("other/late") == [("", "HostRefused", "HostRefused")]
    assert [reason for reason, _ in world.events] == ["HostRefused"]
    assert [may_use_host(world.cache, name, wanted) for name in NAMESPACES] == [True, False]

    await world.apply(ingress("owner", host=owned, nginx={SHARE_ANNOTATION: "a, other"}))
    assert world.rules("other/late", wanted) and world.status("other/late") == []
    await world.apply(ingress("owner", host=owned))
    assert not world.rules("other/late", wanted)
    await world.remove("owner")
    assert world.tls_hosts() == {wanted: "late"}


async def test_a_newer_wildcard_leaves_older_hosts_to_their_owners(world: IngressWorld) -> None:
    await world.apply(ingress("a", rules=[{"host": HOST}]), ingress("other/b", host="*.example"))
    assert [rule.status for rule in world.rules("a")] == [404]
    assert world.rules("other/b", "*.example")
    assert not may_use_host(world.cache, "other", HOST)
    assert not may_use_host(world.cache, "default", "new.example")


async def test_namespaces_can_use_copies_of_a_wildcard_certificate(world: IngressWorld) -> None:
    tls = [{"hosts": ["*.example"], "secretName": "cert"}]
    for namespace in NAMESPACES:
        await world.apply(secret("cert", key_pair("*.example"), namespace), resource="secrets")
    await world.apply(ingress("a", tls=tls), ingress("other/b", host="b.example", tls=tls))
    assert world.tls_hosts() == {HOST: "a", "b.example": "b"}


async def test_a_refused_ingress_changes_nothing_for_the_owner(world: IngressWorld) -> None:
    await world.apply(ingress("owner", path("/a")))
    before = world.routing_items
    await world.apply(
        ingress("other/canary", path("/a"), nginx={"canary": "true", "canary-weight": "100"}),
        ingress("other/regex", nginx={"use-regex": "true", "ssl-passthrough": "true"}),
    )
    assert world.routing_items == before


async def test_a_catch_all_gets_no_requests_for_other_namespaces(world: IngressWorld) -> None:
    await world.apply(ingress("a", path("/a")), ingress("other/b", path("/b"), host="b.example"))
    await world.apply(ingress("other/all", rules=[], defaultBackend=backend()))
    assert [rule.status for rule in world.rules("a")] == [0, 404]
    assert [rule.status for rule in world.rules("other/b", "b.example")] == [0]
    await world.apply(ingress("all", rules=[], defaultBackend=backend()))
    assert world.reasons("all") == ["HostRefused"]


@pytest.mark.parametrize("host", [HOST, "*.example"])
async def test_an_old_ingress_cannot_be_edited_into_the_owner(
    world: IngressWorld, host: str
) -> None:
    await world.apply(
        ingress("other/old", host="old.test"),
        ingress("other/dormant", host=host, ingressClassName="none"),
        ingress("owner"),
    )
    for name in ("other/old", "other/dormant"):
        with pytest.raises(ApiError, match='belongs to the namespace "default"'):
            await world.apply(ingress(name, host=host))
    await world.apply(ingress("other/old", host="free.test"))
    assert world.rules("owner") and world.rules("other/old", "free.test")


async def warnings(world: IngressWorld, verb: IntentVerb, tree: Tree) -> tuple[str, ...]:
    message, _ = codec.from_json(Ingress, tree)
    intent = Intent(verb, INGRESSES, message.metadata.namespace, message.metadata.name, message)
    (result,) = await world.registry.commit([intent], ADMIN)
    assert not isinstance(result, ApiError), result
    return result.warnings


async def test_warnings_on_apply(world: IngressWorld) -> None:
    snippet = {"server-snippet": "return 200;"}
    assert await warnings(world, IntentVerb.CREATE, ingress("a")) == ()
    assert await warnings(world, IntentVerb.UPDATE, ingress("a", nginx=snippet)) == (
        "The annotation nginx.ingress.kubernetes.io/server-snippet has an unsupported "
        "'return' directive, "
        "so it is ignored",
    )
    foreign = ingress("other/b", nginx=snippet, ingressClassName="traefik")
    assert await warnings(world, IntentVerb.CREATE, foreign) == (
        'ingress/b: it is not served until the IngressClass "traefik" exists',
    )
    (warning,) = await warnings(world, IntentVerb.CREATE, ingress("other/c"))
    assert warning.startswith(f'The host "{HOST}" belongs to the namespace "default"')
