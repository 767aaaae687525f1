"""Warns the caller of a write about references that lead nowhere.

A warning only ever states what the caller could find out by reading. Suggestions need the right to
list. When a check would exceed a limit, it gives no warning.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

import holdfast.control.registry.plugins as plugins
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import ObjectView
from holdfast.api.objects import owners, references
from holdfast.api.objects.references import COMPARED_MAX, ObjectDependency
from holdfast.control.access.authorization import decide
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.control.registry.drafts import RequestContext

WARNINGS_MAX = 10
"""The most warnings about one object."""
REFERENCES_MAX = 200
"""The most references of one object that are looked up."""
SUGGESTIONS_MAX = 10
"""The most searches for a similar name or selector in one commit."""
LISTED_MAX = 50_000
"""Once one commit has listed this many objects, it checks no more selectors."""


class ReferenceChecker:
    """Checks objects for one caller, within one budget.

    `may(verb, resource, namespace, name)` says whether the caller is authorized for a request.
    """

    def __init__(self, view: ObjectView, may: Callable[[str, str, str, str], bool]) -> None:
        self._view = view
        self._may = may
        self._suggestions = self._listed = 0
        self._results: dict[tuple[str, ObjectDependency], str] = {}

    def problems(
        self, resource: str, namespace: str, new: Any, old: Any = None, *, ignored: str = ""
    ) -> list[str]:
        """Return a sentence for each broken reference of `new` that `old` does not have too.

        References to the resource `ignored` are not checked.
        """
        wanted = references.dependencies(resource, new)[:REFERENCES_MAX]
        wanted = [item for item in wanted if item.resource != ignored]
        known = set() if old is None else set(references.dependencies(resource, old))
        problems = self.check(namespace, (item for item in wanted if item not in known))
        if resource in references.POD_SOURCES:
            before = () if old is None else _probe_problems(resource, old)
            problems += [text for text in _probe_problems(resource, new) if text not in before]
        elif resource == references.SERVICES:
            problems += self._service_problems(namespace, new, old)
        return problems[:WARNINGS_MAX]

    def check(self, namespace: str, dependencies: Iterable[ObjectDependency]) -> list[str]:
        """Return a sentence for each of the references that is broken."""
        problems: dict[str, None] = {}
        for dependency in dependencies:
            if (namespace, dependency) not in self._results:
                self._results[namespace, dependency] = self._problem(namespace, dependency)
            if problem := self._results[namespace, dependency]:
                problems[problem] = None
            if len(problems) == WARNINGS_MAX:
                break
        return [*problems]

    def _problem(self, referrer_namespace: str, dependency: ObjectDependency) -> str:
        resource, name = dependency.resource, dependency.name
        namespace = dependency.namespace(referrer_namespace)
        entry = self._view.get(resource, namespace, name)
        problem = dependency.absence() if entry is None else dependency.problem_in(entry.message)
        if not problem or self._has_stand_in(dependency):
            return ""
        if entry is None and dependency.part:  # one sentence for all keys of a missing object
            return "".join(self.check(referrer_namespace, [dependency._replace(part="")]))
        if not self._may("list", resource, namespace, ""):
            return problem if self._may("get", resource, namespace, name) else ""
        if entry is not None or not self._may_suggest():
            return problem
        # Most typing mistakes sort near the intended name.
        entries = self._view.list(resource, namespace)
        position = bisect_left(entries, name, key=lambda entry: entry.key.name)
        start = max(0, min(position - COMPARED_MAX // 2, len(entries) - COMPARED_MAX))
        nearby = entries[start : start + COMPARED_MAX]
        return problem + references.suggestion(name, (entry.key.name for entry in nearby))

    def _has_stand_in(self, dependency: ObjectDependency) -> bool:
        admission = plugins.for_resource(dependency.resource)
        return any(plugin.has_stand_in(self._view, dependency.name) for plugin in admission)

    def _may_suggest(self) -> bool:
        self._suggestions += 1
        return self._suggestions <= SUGGESTIONS_MAX

    def _service_problems(self, namespace: str, new: Any, old: Any) -> list[str]:
        selector, targets = references.selector_of(new), references.named_targets(new)
        is_new_selector = old is None or selector != references.selector_of(old)
        if not is_new_selector:
            known = set(references.named_targets(old))
            targets = [name for name in targets if name not in known]
        if not selector or not (is_new_selector or targets) or self._listed >= LISTED_MAX:
            return []
        if not all(self._may("list", name, namespace, "") for name in references.POD_SOURCES):
            return []
        limit = COMPARED_MAX if targets else 1
        selected = [*islice(self._selected_pods(namespace, selector), limit)]
        if self._listed >= LISTED_MAX or len(selected) == COMPARED_MAX:
            return []
        if selected:
            problems = (references.target_problem(name, selected) for name in targets)
            return [*islice(filter(None, problems), WARNINGS_MAX)]
        if not is_new_selector:
            return []
        candidates = []
        if self._may_suggest():
            candidates = [
                references.pod_of(resource, entry.message)
                for resource in references.POD_SOURCES
                for entry in self._view.list(resource, namespace)[:COMPARED_MAX]
            ]
        return [references.empty_selection(selector, candidates)]

    def _selected_pods(self, namespace: str, selector: dict[str, str]) -> Iterator[Any]:
        """Yield the matching pod templates, and then the matching pods."""
        # Searching the stored bytes for a label is far cheaper than reading the labels.
        needle = max(selector.values(), key=len).encode()
        for resource in references.POD_SOURCES:
            entries = self._view.list(resource, namespace)
            self._listed += len(entries)
            if self._listed < LISTED_MAX:
                for entry in entries:
                    if needle in entry.data:
                        pod = references.pod_of(resource, entry.message)
                        if references.selects(selector, pod.metadata.labels):
                            yield pod


class WriteWarner:
    """Produces the warnings for one caller's writes of one kind in one commit."""

    __slots__ = ("_checker", "_context", "_is_enabled", "_kind")

    def __init__(self, kind: Kind, context: RequestContext) -> None:
        self._kind = kind
        self._context = context
        self._checker: ReferenceChecker | None = None
        self._is_enabled = (
            kind.resource in references.CHECKED and not context.caller.is_system_component
        )

    def warnings(self, new: Any, old: Any = None, pod_body: bytes = b"") -> tuple[str, ...]:
        """Return the warnings about a valid object.

        `pod_body` is a serialized pod without metadata, if `new` holds only the metadata.
        """
        if not self._is_enabled or (pod_body and _pod_references(pod_body) == ((), ())):
            return ()
        if owners.controller_of(new.metadata) is not None:  # written by an operator
            return ()
        if self._checker is None:
            self._checker = ReferenceChecker(self._context.view, partial(_may, self._context))
        checker, namespace = self._checker, new.metadata.namespace
        if pod_body:
            dependencies, probe_problems = _pod_references(pod_body)
            problems = [*checker.check(namespace, dependencies), *probe_problems]
        else:
            problems = checker.problems(self._kind.resource, namespace, new, old)
            for plugin in plugins.for_resource(self._kind.resource):
                before = () if old is None else [*plugin.mistakes(old)]
                problems += [text for text in plugin.mistakes(new) if text not in before]
        subject = references.subject(self._kind.singular, new) if problems else ""
        return tuple(subject + text for text in problems[:WARNINGS_MAX])


def _may(context: RequestContext, verb: str, resource: str, namespace: str, name: str) -> bool:
    caller, view = context.caller, context.view
    return decide(caller, verb, resource, namespace=namespace, name=name, view=view).allowed


def _probe_problems(resource: str, message: Any) -> list[str]:
    spec = references.pod_of(resource, message).spec
    return [*islice(references.probe_problems(spec), WARNINGS_MAX)]


@sized_cache(32)  # many pods have the same spec
def _pod_references(body: bytes) -> tuple[tuple[ObjectDependency, ...], tuple[str, ...]]:
    pod = core.Pod.FromString(body)
    dependencies = references.dependencies("pods", pod)[:REFERENCES_MAX]
    return tuple(dependencies), tuple(_probe_problems("pods", pod))
