"""What the new pods of a service must listen on, given what its earlier pods did."""

from __future__ import annotations

import pytest

from holdfast.api.objects import listening_ports
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from tests.applications.observed import ObservedShop

CHECKED = {"healthcheck": {"test": "true"}}
DISABLED = {"healthcheck": {"disable": True}}
STOP_FIRST = {"volumes": ["data:/data:nocopy"]}
HOSTED = {"x-holdfast": {"hosts": ["shop.test"], "issuer": "none"}}


@pytest.mark.parametrize(
    ("listened", "settings", "mark"),
    [
        ("9000", {}, "Changed:"),
        ("9000", STOP_FIRST, "Changed:"),
        ("80,9000,9100", {"expose": [80, 9000, 9001]}, "Changed:80,9000"),
        ("9000", {"expose": [9001]}, "Changed:"),
        ("9000", {"expose": [9000], **CHECKED}, "Changed:9000"),
        ("", {"expose": [9000]}, None),
        ("", {"expose": [9000], **CHECKED}, None),
        ("9000", {"expose": [9000], **DISABLED}, None),
        ("9000", HOSTED, None),
    ],
)
async def test_a_release_awaits_the_ports_that_were_in_use(
    listened: str, settings: dict[str, object], mark: str | None
) -> None:
    shop = await ObservedShop.create()
    await shop.release("app:1", settings)
    await shop.listen(listened)
    assert await shop.release("app:2", settings) == mark


@pytest.mark.parametrize(
    ("settings", "mark"),
    [({"expose": [5432], **CHECKED}, "Initializing:"), ({"expose": [5432]}, None), (CHECKED, None)],
)
async def test_a_first_pod_and_one_of_compose_up_doubt_only_their_health_check(
    settings: dict[str, object], mark: str | None
) -> None:
    assert await (await ObservedShop.create()).release("db:1", settings) == mark
    shop = await ObservedShop.create()
    await shop.release("db:1", settings, rolls_back=False)
    await shop.listen("5432")
    assert await shop.release("db:2", settings, rolls_back=False) == mark


@pytest.mark.parametrize(("rolls_back", "mark"), [(True, "First:"), (False, None)])
async def test_a_first_database_without_a_health_check_must_listen_before_a_migration(
    rolls_back: bool, mark: str | None
) -> None:
    shop, database = await ObservedShop.create(), {"expose": [5432], **STOP_FIRST}
    assert await shop.release("postgres:18", database, rolls_back=rolls_back) == mark


async def test_the_record_outlives_the_pod_and_the_leader() -> None:
    shop = await ObservedShop.create()
    await shop.release("app:1", {"expose": [9000]})
    await shop.listen("9000")
    await shop.world.delete("pods", shop.pod.metadata.name, grace_period_s=0)
    shop.change_leader()
    await shop.world.settle()
    assert shop.mark == "Unchanged:9000"


@pytest.mark.parametrize("between", [DISABLED, HOSTED])
async def test_only_the_latest_revision_counts(between: dict[str, object]) -> None:
    shop = await ObservedShop.create()
    await shop.release("app:1", {})
    await shop.listen("9000")
    await shop.release("app:2", between)
    await shop.deploy({"app": {"image": "app:3", "restart": "always"}}, allowHostRemoval=True)
    await shop.finish()
    assert (shop.pod.spec.containers[0].image[:5], shop.mark) == ("app:3", None)


async def test_a_port_that_was_closed_is_forgotten() -> None:
    shop = await ObservedShop.create()
    await shop.release("app:1", {})
    await shop.listen("9000")
    await shop.listen("")
    assert await shop.release("app:2", {}) is None


async def test_ports_that_are_declared_later_replace_no_pod() -> None:
    shop = await ObservedShop.create()
    await shop.release("app:1", {})
    uid = shop.pod.metadata.uid
    await shop.release("app:1", {"expose": [9000]})
    annotations = shop.world.get("deployments.apps", "app").metadata.annotations
    assert (shop.pod.metadata.uid, annotations[listening_ports.DECLARED]) == (uid, "9000")


@pytest.mark.parametrize(
    ("settings", "mark"), [({}, "Changed:80"), ({"expose": [81]}, "Changed:81")]
)
async def test_the_ports_of_a_service_replace_those_of_its_image(
    settings: dict[str, object], mark: str
) -> None:
    shop = await ObservedShop.create()
    shop.world.images.known["app:2"] = PulledImage(ports=[80, 443])
    await shop.release("app:1", settings)
    await shop.listen("80,81")
    assert await shop.release("app:2", settings) == mark


@pytest.mark.parametrize(
    ("command", "mark"),
    [
        ([], "First:"),
        (["-c", "fsync=on"], "First:"),
        (["/bin/postgres"], "First:"),
        (["pg_dump"], None),
    ],
)
async def test_a_helper_with_the_image_of_a_database_awaits_no_port(
    command: list[str], mark: str | None
) -> None:
    shop = await ObservedShop.create()
    shop.world.images.known["db:1"] = PulledImage(ports=[5432])
    settings = {"command": command} if command else {}
    assert await shop.release("db:1", {**STOP_FIRST, **settings}) == mark
