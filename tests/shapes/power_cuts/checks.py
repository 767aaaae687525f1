"""Decide whether what a power cut did to a project is what `app status` had predicted.

Pure module. It knows the project, the prediction and the outcomes, and none of Holdfast's rules.
All times are seconds since the cut.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

SITE = "the site"
"""The subject of the visitors' samples. All other subjects are services."""
LASTING = math.inf
"""The length of an outage that lasts until the machine returns."""
NOTICE_S = 5.0
"""How long anything may fail without a prediction, while the cluster notices the loss."""
RETURN_S = 180.0
"""How long a machine may take from its power button to its working services."""
STEADY_S = 12.0
"""How long a subject must have worked to count as recovered. A request takes less to time out."""
OFF_S_MIN = 90.0
OVERDUE_S = 60.0
"""How much longer the machine stays off for a late recovery, so that the report has its time."""


class ProjectParts(NamedTuple):
    """What a team knows about its project."""

    needs: Mapping[str, Collection[str]]
    """The site and each service that keeps running, with the services without which it fails."""
    start_s: float
    """How long a new container may take to get its image, start and pass its health check."""
    stores: Collection[str] = ()
    """What an order leaves behind, of "rows" and "uploads"."""
    recycling: Collection[str] = ()
    """The services that exit from time to time, in order to be restarted."""


class LossPrediction(NamedTuple):
    """What the loss of one machine should do to a project."""

    seconds: Mapping[str, float]
    """The length of the outage of each subject that is hit itself."""

    @classmethod
    def of(cls, status: Mapping[str, Any], machine: str) -> LossPrediction:
        """Read it from the output of `app status -o json`."""
        seconds = {}
        for entry in status["machines"]:
            if entry["name"] == machine:
                for outage in entry["outages"]:
                    is_lasting = outage["seconds"] is None
                    seconds[outage["service"]] = LASTING if is_lasting else outage["seconds"]
                if entry["hostsLost"]:
                    seconds[SITE] = LASTING
        return cls(seconds)

    def longest(self, subjects: Collection[str]) -> float | None:
        """Return the longest outage of these subjects, or None if none is hit."""
        return max((self.seconds[each] for each in subjects if each in self.seconds), default=None)


class OutageSample(NamedTuple):
    """One visit of the site, or one search for a service's containers."""

    at: float
    """For a visit, when its failed request was sent, or else when its last one was answered."""
    failure: str = ""


Samples = Mapping[str, Sequence[OutageSample]]
"""The samples of each subject, in any order."""


def violations(
    parts: ProjectParts, prediction: LossPrediction, samples: Samples, off_s: float
) -> list[str]:
    """Return how a cut differed from its prediction. The machine was switched on at `off_s`."""
    found = [
        f"the prediction names {subject}, which the project does not run"
        for subject in prediction.seconds
        if subject not in parts.needs
    ]
    for subject in parts.needs:
        found += _violations_of(subject, parts, prediction, sorted(samples[subject]), off_s)
    return found


def _violations_of(
    subject: str,
    parts: ProjectParts,
    prediction: LossPrediction,
    samples: Sequence[OutageSample],
    off_s: float,
) -> Iterator[str]:
    if not any(NOTICE_S < each.at < off_s for each in samples):
        yield f"{subject} was not observed while the machine was off"
        return
    predicted = _predicted(subject, parts, prediction)
    limit_s = _limit_s(subject, parts, prediction, off_s)
    if late := [each for each in samples if each.failure and each.at > limit_s]:
        yield (
            f"{subject} was down at {late[0].at:.0f} s and at {late[-1].at:.0f} s, but the"
            f" prediction ({_length(predicted)}) allows {limit_s:.0f} s: {late[0].failure}"
        )
    elif samples[-1].failure:
        yield f"{subject} has not come back: {samples[-1].failure}"
    worked = [each.at for each in samples if not each.failure and NOTICE_S < each.at < off_s]
    if predicted == LASTING and worked:
        yield f"{subject} should be down until the machine returns, but worked at {worked[0]:.0f} s"


def may_switch_on(
    parts: ProjectParts, prediction: LossPrediction, samples: Samples, now: float
) -> bool:
    """Return whether all that should recover without the machine has done so, or is overdue."""
    return now >= OFF_S_MIN and all(
        prediction.longest([subject, *needed]) == LASTING
        or is_steady(samples[subject], now)
        or now > _limit_s(subject, parts, prediction, now) + OVERDUE_S
        for subject, needed in parts.needs.items()
    )


def is_steady(samples: Sequence[OutageSample], now: float) -> bool:
    """Return whether a subject works, and has not failed lately."""
    recent = [each for each in samples if each.at > now - STEADY_S]
    return bool(recent) and not any(each.failure for each in recent)


def lost(store: str, acknowledged: Collection[str], stored: Collection[str]) -> list[str]:
    """Return a violation if a store lacks an acknowledged order, or there was none to lose."""
    if not acknowledged:
        return [f"no {store} were acknowledged"]
    if missing := sorted({*acknowledged} - {*stored}):
        return [f"{len(missing)} of {len(acknowledged)} {store} are lost, such as {missing[0]}"]
    return []


def dependence(status: Mapping[str, Any], machines: Sequence[str]) -> list[str]:
    """Return the lasting outages that are predicted for a project that should have none."""
    return [
        f"{subject} still needs {machine}"
        for machine in machines
        for subject, seconds in LossPrediction.of(status, machine).seconds.items()
        if seconds == LASTING
    ]


def describe(
    parts: ProjectParts, prediction: LossPrediction, samples: Samples, off_s: float
) -> str:
    """Return one line with each outage that was seen or predicted."""
    phrases = []
    for subject in parts.needs:
        predicted = _predicted(subject, parts, prediction)
        last = max((each.at for each in samples[subject] if each.failure), default=None)
        if last is None and predicted is None:
            continue
        seen = "up" if last is None else f"{max(last, 0):.0f} s"
        if last is not None and last > off_s:
            seen = f"on + {last - off_s:.0f} s"
        phrases.append(f"{subject} {seen} ({_length(predicted)})")
    return ", ".join(phrases) or "nothing happens"


def _predicted(subject: str, parts: ProjectParts, prediction: LossPrediction) -> float | None:
    """Return a subject's outage. A visit needs all of its services, but a process may live on."""
    return prediction.longest([subject, *parts.needs[subject]] if subject == SITE else [subject])


def _limit_s(subject: str, parts: ProjectParts, prediction: LossPrediction, off_s: float) -> float:
    """Return the time after which a subject must not fail."""

    def end_s(seconds: float | None) -> float:
        if seconds is None:
            return NOTICE_S
        return off_s + RETURN_S if seconds == LASTING else seconds + parts.start_s

    own_s = end_s(_predicted(subject, parts, prediction))
    needed = prediction.longest(parts.needs[subject])
    if subject == SITE or needed is None:
        return own_s
    # A program that exits without its database is restarted after delays that double.
    return max(own_s, 2 * end_s(needed))


def _length(seconds: float | None) -> str:
    if seconds is None:
        return "no outage"
    return "until it returns" if seconds == LASTING else f"{seconds:.0f} s"
