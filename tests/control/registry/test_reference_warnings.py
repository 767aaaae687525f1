"""Test that reference checks do a bounded amount of work in a large namespace."""

from __future__ import annotations

from collections.abc import Sequence

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.references import ObjectDependency
from holdfast.control.cache import CacheEntry
from holdfast.control.planning.diagnosis.context import permit_all
from holdfast.control.registry.reference_warnings import (
    LISTED_MAX,
    SUGGESTIONS_MAX,
    ReferenceChecker,
)
from holdfast.control.store.commands import Key

OBJECTS = 10_000


class LargeNamespace:
    """A view with `OBJECTS` objects of one resource, which counts the objects that are listed."""

    def __init__(self, resource: str) -> None:
        self.listed = 0
        self._resource = resource
        self._entries = [
            CacheEntry(Key(resource, "default", f"web-{n:05}"), 1, 1, core.Pod(), b"")
            for n in range(OBJECTS)
        ]

    def get(self, _resource: str, _namespace: str, _name: str) -> None:
        return None

    def list(self, resource: str, _namespace: str = "") -> Sequence[CacheEntry]:
        entries = self._entries if resource == self._resource else []
        self.listed += len(entries)
        return entries


def test_suggestions_are_limited_and_still_find_a_near_miss() -> None:
    view = LargeNamespace("configmaps")
    checker = ReferenceChecker(view, permit_all)
    problems = [
        checker.check("default", [ObjectDependency("configmaps", f"web-{n:05}x")])[0]
        for n in range(7000, 7500)
    ]
    assert problems[0].endswith('did you mean "web-07000"?')
    assert view.listed == SUGGESTIONS_MAX * OBJECTS


def test_selector_checks_fall_silent_when_their_budget_is_spent() -> None:
    view = LargeNamespace("pods")
    checker = ReferenceChecker(view, permit_all)
    service = core.Service(spec=core.ServiceSpec(selector={"app": "shop"}))
    problems = [checker.problems("services", "default", service) for _ in range(500)]
    assert (bool(problems[0]), bool(problems[-1])) == (True, False)
    assert view.listed <= 2 * LISTED_MAX
