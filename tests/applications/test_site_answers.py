"""A release fails if its site stops giving the answers that it gave, however quiet it is (I22)."""

import pytest

from holdfast.applications.controller import answers
from holdfast.applications.controller.answers import AnswerCount
from tests.applications.watched import (
    DATA,
    ERROR,
    GOOD,
    MISSING,
    PROBE,
    SCANNED,
    WatchedShop,
    service,
    site,
)


def behind_proxy(code, **more):
    return {"web": site("proxy:1", 5), "app": service(code, 5, **more)}


async def visited(described):
    shop = await WatchedShop.running_well(described)
    await shop.visit(12, GOOD)
    return shop


@pytest.mark.parametrize(
    ("before", "after", "fails"),
    [
        ("g" * 12, "e" * 11, True),
        ("g" * 12, "m" * 11, True),
        ("g" * 12, "e" * 10, False),
        ("g" * 12, "eeeeeeegeeeeee", True),
        ("g" * 12, "eg" * 20, False),
        ("g" * 12, "e" * 20 + "g", False),
        ("g" * 12, "e.........e", False),
        ("g" * 12, "e....e....e....e", True),
        ("ggg", "e" * 20, True),
        ("g", "e" * 60, False),
        ("", "e" * 60, False),
        ("g" * 12 + "e", "e" * 60, False),
        ("eg" * 20, "e" * 20, False),
    ],
)
def test_the_comparison(before, after, fails):
    """Each letter is a second with a good answer, an error or a missing page."""
    counts = [
        [AnswerCount(at, *(int(c == x) for x in "gem")) for at, c in enumerate(text, 1) if c != "."]
        for text in (before, after)
    ]
    assert bool(answers.compare(*counts, 0, len(after)).failure) is fails


@pytest.mark.parametrize(("answer", "words"), [(ERROR, "were errors"), (MISSING, "were 404")])
async def test_a_quiet_site_fails_in_a_short_watch_and_fails_again(answer, words):
    shop = await visited({"web": site("app:1", 2)})
    for _ in range(2):
        await shop.deploy({"web": site("app:2", 2)})
        await shop.visit(20, answer, SCANNED)
        assert shop.last.phase == "Failed" and shop.images("web") == ["app:1"]
        assert words in shop.last.message and "against 0 of 12 before" in shop.last.message


async def test_scanners_fail_no_release():
    shop = await visited({"web": site("app:1", 20)})
    await shop.deploy({"web": site("app:2", 20)})
    await shop.visit(21, SCANNED, each=50)
    assert shop.last.phase == "Succeeded"


async def test_a_site_that_was_failing_before_can_be_released():
    shop = await visited({"web": site("app:1", 20)})
    await shop.visit(3, ERROR)
    await shop.deploy({"web": site("app:2", 20)})
    await shop.visit(21, ERROR)
    assert shop.last.phase == "Succeeded"


@pytest.mark.parametrize("probe", [{}, PROBE])
async def test_a_service_behind_an_unchanged_proxy_fails_the_site(probe):
    shop = await visited(behind_proxy("app:1", **probe))
    await shop.deploy(behind_proxy("app:2", **probe))
    await shop.visit(45, ERROR)
    assert shop.last.message.startswith("ingress/web failed") and shop.images("app") == ["app:1"]


@pytest.mark.parametrize("proxy", ["proxy:1", "proxy:2"])
async def test_the_gap_of_a_service_behind_a_proxy_fails_nothing(proxy):
    shop = await visited(behind_proxy("app:1", **DATA))
    await shop.visit(2, GOOD, each=50)
    await shop.deploy(behind_proxy("app:2", **DATA) | {"web": site(proxy, 5)})
    await shop.visit(20, ERROR, each=50)
    await shop.visit(25, GOOD, each=50)
    assert shop.last.phase == "Succeeded"


@pytest.mark.parametrize("command", [{}, {"release": "migrate"}])
async def test_the_outage_of_an_unchanged_database_fails_nothing(command):
    def described(code, **settings):
        web = site(code, 20)
        web["x-holdfast"] |= settings
        return {"web": web, "db": service("db:1", 20, **DATA)}

    shop = await visited(described("app:1"))
    await shop.visit(2, GOOD, each=50)
    await shop.deploy(described("app:2", **command))
    if command:
        await shop.end_command("Succeeded")
    await shop.set_ready("db", is_ready=False)
    await shop.visit(25, ERROR, each=50)
    await shop.set_ready("db", is_ready=True)
    await shop.visit(5, GOOD, each=50)
    assert (await shop.finish()).phase == "Succeeded"


async def test_a_busy_site_fails_with_a_tenth_of_its_requests():
    shop = await WatchedShop.running_well({"web": site("app:1")})
    await shop.visit(10, GOOD, each=100)
    await shop.deploy({"web": site("app:2")})
    await shop.visit(30, *[GOOD] * 9, ERROR, each=10)
    assert shop.last.message == "deployment/web failed: 10 % errors, against 0 % before"
    assert shop.images("web") == ["app:1"]


@pytest.mark.parametrize(
    ("old", "new", "visits", "phase"),
    [
        (200, 404, (), "Failed"),
        (302, 404, (SCANNED,), "Failed"),
        (200, 404, (GOOD,), "Succeeded"),
        (404, 404, (), "Succeeded"),
        (200, 401, (), "Succeeded"),
    ],
)
async def test_without_visitors_the_first_answers_are_compared(old, new, visits, phase):
    shop = await WatchedShop.create()
    await shop.deploy({"web": site("app:1", 2, **DATA)})
    await shop.answer_first(old)
    await shop.finish()
    await shop.deploy({"web": site("app:2", 2, **DATA)})
    shop.change_leader()
    await shop.answer_first(new)
    await shop.visit(11, *visits)
    assert shop.last.phase == phase
    assert ("answers GET / with 404" in shop.last.message) is (phase == "Failed")
