"""Decides what is wrong with a visit through the gateway, and groups the problems for a report."""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from holdfast.system.text.phrases import list_first
from tests.integration.visitors.cases import BEFORE_RESPONSE, Case
from tests.integration.visitors.proxies import LoggedRequest
from tests.integration.visitors.visits import Visit


class Difference(NamedTuple):
    sentence: str
    """What docs/reference/gateway.md says under "Differences from nginx"."""
    applies: Callable[[Case, Visit, Visit], bool]
    """Takes the case, and its visits through the gateway and through nginx."""
    excuses_log: bool = False
    """Otherwise it excuses only what the visitor saw and how often the application ran."""


def _is_unrepeated(ours: Visit, theirs: Visit, status: str) -> bool:
    """Return whether the gateway has reported a failure that nginx hid with a second attempt."""
    return ours.case.pod.recovers and (ours.saw, theirs.saw) == (status, "200") and ours.runs <= 1


DIFFERENCES = (
    Difference(
        "A request that may be repeated is tried twice, and by nginx three times.",
        lambda case, ours, theirs: (
            ours.saw == theirs.saw and theirs.runs >= 3 and 1 <= ours.runs <= 2
        ),
    ),
    Difference(
        "The gateway uses a new connection to the pod for some requests that nginx would lose on a"
        " broken idle one.",
        lambda case, ours, theirs: (
            case.pod.moment == "reuse" and (ours.saw, ours.runs) == ("200", 1)
        ),
    ),
    Difference(
        "If a response breaks off before the gateway has forwarded its headers, the client may get"
        " 502 instead of a cut-off response.",
        lambda case, ours, theirs: (ours.saw, ours.runs, theirs.saw) == ("502", 1, "200 cut"),
    ),
    Difference(
        "If no connection to a pod can be established, the status is 503 instead of 502.",
        lambda case, ours, theirs: (
            (case.pod.moment, ours.saw, theirs.saw) == ("accept", "503", "502")
        ),
    ),
    Difference(
        "A request is repeated only on the Service that it was routed to, so it fails if that was"
        " removed meanwhile.",
        lambda case, ours, theirs: (
            case.change == "route-changed"
            and case.is_idempotent
            and case.pod.way in ("fin", "rst")
            and case.pod.moment in BEFORE_RESPONSE
            and case.connection != "kept"
        ),
        excuses_log=True,
    ),
    Difference(
        "A request that has timed out is not repeated.",
        lambda case, ours, theirs: case.times_out and _is_unrepeated(ours, theirs, "504"),
    ),
    Difference(
        "A request is not repeated once the pod has begun a response, even an interim one.",
        lambda case, ours, theirs: (
            case.pod.moment in ("100", "103", "mid-head") and _is_unrepeated(ours, theirs, "502")
        ),
    ),
    Difference(
        "A request that is not yet in the buffer as a whole is not repeated.",
        lambda case, ours, theirs: (
            (len(ours.upload) > 12 << 10 or "chunked" in case.body)
            and _is_unrepeated(ours, theirs, "502")
        ),
    ),
    Difference(
        "A body without a `Content-Length` is forwarded while it arrives.",
        lambda case, ours, theirs: (case.body, ours.saw, ours.runs) == ("slow-chunked", "left", 1),
    ),
    Difference(
        "A response that ends only with its connection looks complete even if the pod resets that"
        " connection or stalls.",
        lambda case, ours, theirs: (
            (case.pod.framing, ours.saw, theirs.saw) == ("close", "200 damaged", "200 cut")
        ),
    ),
    Difference(
        "Over HTTP/2, such a response looks cut off if the request had `Expect: 100-continue`.",
        lambda case, ours, theirs: (
            (case.pod.framing, case.body, case.protocol) == ("close", "expect", "https2")
            and ours.saw == "200 cut"
        ),
        excuses_log=True,
    ),
    Difference(
        "If a pod closes the connection after an interim response to an idempotent request, the"
        " client may get no response and repeat the request, which is then not logged.",
        lambda case, ours, theirs: (
            case.is_idempotent
            and case.pod.moment in ("100", "103")
            and case.pod.way in ("fin", "rst")
            and (ours.saw == "nothing" or ours.runs > 2)
        ),
        excuses_log=True,
    ),
    Difference(
        "If an interim response arrives together with only a part of the final one, the client gets"
        " 502.",
        lambda case, ours, theirs: (
            case.pod.moment in ("100", "103") and (ours.saw, theirs.saw) == ("502", "200")
        ),
    ),
)


class Comparison(NamedTuple):
    ours: Visit
    theirs: Visit
    threads: int
    log: list[LoggedRequest]

    @property
    def case(self) -> Case:
        return self.ours.case

    @property
    def breaks_promise(self) -> bool:
        return not self.case.is_idempotent and self.ours.runs > 1

    def snapshot(self) -> Comparison:
        """Return a copy that stopping the proxies does not change."""
        return Comparison(*map(copy.copy, self))

    def problems(self) -> list[str]:
        return [*self._request_problems(), *self._log_problems()]

    def _request_problems(self) -> Iterator[str]:
        ours, theirs = self.ours, self.theirs
        if self.breaks_promise:
            yield "I19: a POST or PATCH ran more than once"
        elif not any(each.applies(self.case, ours, theirs) for each in DIFFERENCES):
            if ours.saw != theirs.saw or ours.saw == "hangs":
                yield f"the visitor saw {ours.saw}, and behind nginx {theirs.saw}"
            elif ours.runs != theirs.runs:
                often = "more" if ours.runs > theirs.runs else "less"
                yield f"the application ran {often} often than behind nginx"
        if ours.has_damaged_upload:
            yield "the application took a damaged body for whole"
        if ours.stalled_connections > theirs.stalled_connections:
            yield "the application did not learn that the request was over"

    def _log_problems(self) -> Iterator[str]:
        ours = self.ours
        if any(d.excuses_log and d.applies(self.case, ours, self.theirs) for d in DIFFERENCES):
            return
        log = self._log_without_replaced_response()
        if len(log) != 1:
            yield f"the log has {'several lines' if log else 'no line'}"
        elif ours.has_failed and not log[0].is_failed:
            yield "a failure is not counted"
        elif log[0].is_failed and not ours.has_failed and ours.ending != "damaged":
            yield f"counted as failed, but the visitor saw {ours.saw}"
        elif ours.ending == "whole" and log[0].status != str(ours.status):
            yield f"logged with another status than {ours.status}"

    def _log_without_replaced_response(self) -> list[LoggedRequest]:
        """Omit the pod's 200 if a collected upload got 502 because of an interim response."""
        is_collected = self.case.body.endswith("large")
        has_both = sorted(line.status for line in self.log) == ["200", "502"]
        if is_collected and self.case.pod.moment in ("100", "103") and has_both:
            return [line for line in self.log if line.status == "502"]
        return self.log

    def facts(self) -> dict[str, object]:
        log = "+".join(f"{line.status}:{line.termination}" for line in self.log) or "-"
        runs = f"{self.ours.runs}:{self.theirs.runs}"
        return self.case._asdict() | {"threads": self.threads, "runs:nginx": runs, "log": log}


def report(results: Sequence[Comparison]) -> str:
    """Return a paragraph for each problem, without the dimensions that make no difference to it."""
    groups = defaultdict(list)
    for result in results:
        for problem in result.problems():
            groups[problem].append(result)
    everything, lines = _values(results), []
    for problem, group in sorted(groups.items()):
        lines.append(f"{len(group)} of {len(results)}: {problem}")
        lines += (
            f"    {name}: {' '.join(list_first(sorted(values), 12))}"
            for name, values in _values(group).items()
            if values != everything[name] or name not in Case._fields
        )
        lines.append(f"    HOLDFAST_CASES={group[0].case}")
    return "\n".join(lines)


def _values(results: Sequence[Comparison]) -> dict[str, set[str]]:
    values = defaultdict(set)
    for result in results:
        for name, value in result.facts().items():
            values[name].add(str(value))
    return values
