"""Reduces the lasting problems of many objects to their root causes.

A problem whose origin has a lasting problem too, such as a pod's node, is left to that. An incident
that several objects share belongs to the first of them, and only if none has another problem. A
problem with a topic stands beside the other problems of its object, and explains only those
with the same topic: if it is their origin, or has their origins, as with a shared certificate.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import product
from typing import NamedTuple

from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem, first_of
from holdfast.control.store.commands import Key


class ProblemKey(NamedTuple):
    """Identifies a problem for as long as it lasts, whatever its reason and its pods are."""

    subject: Key
    topic: str = ""

    def __str__(self) -> str:
        return "/".join((*self.subject, self.topic)).removesuffix("/")


@dataclass(slots=True)
class RootCause:
    """A problem that no other one explains."""

    problem: HealthProblem
    is_shared: bool = False
    """Whether it is an incident of several objects."""
    effects: list[ProblemKey] = field(default_factory=list)
    """The problems that it explains, directly or not."""


class CauseGraph:
    """Links each problem to the one that explains it. Exhaust `build`, and then read `roots`."""

    def __init__(self, unwell: Mapping[Key, Diagnosis], stand_ins: Mapping[Key, Key]) -> None:
        """`stand_ins` maps each failing pod to the object in `unwell` that reports it."""
        self.roots: dict[ProblemKey, RootCause] = {}
        self._unwell = unwell
        self._stand_ins = stand_ins
        self._problems: dict[ProblemKey, list[HealthProblem]] = {}
        self._first_alike: dict[Hashable, ProblemKey] = {}
        self._explained_by: dict[ProblemKey, ProblemKey] = {}

    def build(self) -> Iterator[None]:
        """Find the root causes. It yields often, so that the caller can let other work run."""
        holders: dict[Hashable, ProblemKey] = {}
        for subject, diagnosis in self._unwell.items():
            yield
            for problem in diagnosis.lasting():
                self._problems.setdefault(ProblemKey(subject, problem.topic), []).append(problem)
            if ProblemKey(subject) in self._problems:
                for incident in diagnosis.shared:
                    holders.setdefault(incident, ProblemKey(subject))
        own = set(self._problems)
        for subject, diagnosis in self._unwell.items():
            yield
            if diagnosis.shared and ProblemKey(subject) not in own:
                self._add_incidents(ProblemKey(subject), diagnosis, holders)
        for key, problems in self._problems.items():
            yield
            causes = [self._cause_of(key, problem) for problem in problems]
            rest = [item for item, cause in zip(problems, causes, strict=True) if cause is None]
            other = next((cause for cause in causes if cause not in (None, key)), None)
            if other and not rest:
                self._explained_by[key] = other
            elif first := first_of(rest or problems):
                if first.is_quiet and self._unwell[key.subject].shared:  # It does harm after all.
                    first = replace(first, is_quiet=False)
                self.roots[key] = RootCause(first, is_shared=key not in own)
        for key in self._explained_by:
            yield
            self.roots[self._root_of(key)].effects.append(key)

    def _add_incidents(
        self, key: ProblemKey, diagnosis: Diagnosis, holders: dict[Hashable, ProblemKey]
    ) -> None:
        incidents = {name: part for name, part in diagnosis.shared.items() if part.lasting()}
        if held := [name for name in incidents if holders.setdefault(name, key) == key]:
            self._problems[key] = incidents[held[0]].lasting()
        elif incidents:
            self._explained_by[key] = holders[next(iter(incidents))]

    def _cause_of(self, key: ProblemKey, problem: HealthProblem) -> ProblemKey | None:
        """Return what explains a problem. That is `key` itself if one of its own pods does."""
        for origin, topic in product(problem.origins, dict.fromkeys(("", problem.topic))):
            cause = ProblemKey(self._stand_ins.get(origin, origin), topic)
            is_unwell = cause in self._problems or cause in self._explained_by
            # Of problems that explain each other, the last one stays.
            if is_unwell and (cause == key or self._root_of(cause) != key):
                return cause
        if problem.topic and problem.origins:
            first = self._first_alike.setdefault((problem.topic, problem.origins), key)
            return None if self._root_of(first) == key else first
        return None

    def _root_of(self, key: ProblemKey) -> ProblemKey:
        while key in self._explained_by:
            key = self._explained_by[key]
        return key
