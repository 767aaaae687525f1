"""The cases of the comparison with nginx, and the seeded choice among them."""

from __future__ import annotations

import itertools
import random
import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

PROTOCOLS = ("http1", "https1", "https2")
CONNECTIONS = ("new", "used", "kept")
"""A kept connection is a used one that is idle during the change, and then gets the request."""
METHODS = ("GET", "HEAD", "PUT", "DELETE", "POST", "PATCH")
BODY_BYTES = {
    "none": 0,
    "small": 300,
    "large": 100_000,
    "chunked": 3000,
    "slow-small": 3000,
    "slow-large": 100_000,
    "slow-chunked": 60_000,
    "expect": 3000,
}
"""A slow body pauses in the middle, and the change happens during that pause."""
ENCODINGS = ("identity", "gzip")
WAYS = ("fin", "rst", "stall", "garbage")
BEFORE_RESPONSE = ("accept", "reuse", "request-head", "request-body", "100", "103", "mid-head")
WITHIN_RESPONSE = ("head", "mid-body")
FRAMINGS = ("length", "chunked", "close")
LEAVING = ("visitor-closes", "visitor-cancels")
"""The visitor closes the connection, or resets only the HTTP/2 stream."""
CHANGES = (
    "none",
    "reload",
    "endpoint-removed",
    "route-changed",
    "agent-replaced",
    "passthrough-added",
    "passthrough-removed",
    *LEAVING,
)


class Behavior(NamedTuple):
    """What the pod does with a request."""

    way: str
    """One of `WAYS` of failing, or "answer"."""
    moment: str
    """When it fails. If it answers, this is where it waits for the change."""
    framing: str = "length"
    recovers: bool = False
    """Whether it fails only once."""

    def __str__(self) -> str:
        framing = "" if self.framing == "length" else f"-{self.framing}"
        return f"{self.way}@{self.moment}{framing}{'-once' * self.recovers}"


class Case(NamedTuple):
    change: str
    pod: Behavior
    method: str
    body: str
    protocol: str
    connection: str
    encoding: str

    def __str__(self) -> str:
        return "/".join(map(str, self))

    @property
    def is_idempotent(self) -> bool:
        return self.method not in ("POST", "PATCH")

    @property
    def is_slow(self) -> bool:
        return self.body.startswith("slow")

    @property
    def leaves(self) -> bool:
        return self.change in LEAVING

    @property
    def times_out(self) -> bool:
        """Return whether only the route's timeout ends the request."""
        return self.pod.way == "stall" and not self.leaves


def _behaviors() -> Iterator[Behavior]:
    yield from (Behavior("answer", moment) for moment in ("early", "100", "103"))
    for framing in FRAMINGS:
        yield from (Behavior("answer", moment, framing) for moment in ("request-body", "mid-body"))
    for way, moment in itertools.product(WAYS, BEFORE_RESPONSE):
        yield Behavior(way, moment)
        if moment != "reuse":
            yield Behavior(way, moment, recovers=True)
    for way, moment, framing in itertools.product(WAYS, WITHIN_RESPONSE, FRAMINGS):
        if way != "garbage" or framing == "chunked":  # Nobody can recognize it in another body.
            yield Behavior(way, moment, framing)
    # To stall after the response is ordinary keep-alive.
    for way, framing in itertools.product(("fin", "rst", "garbage"), ("length", "chunked")):
        yield Behavior(way, "end", framing)


def _is_possible(case: Case) -> bool:
    pod = case.pod
    if case.method in ("GET", "HEAD") and case.body not in ("none", "small"):
        return False
    if case.method == "HEAD" and pod.moment in WITHIN_RESPONSE:
        return False
    if pod.moment == "accept" and pod.recovers and not case.is_idempotent:
        return False  # Either proxy may retry or not, depending on whether it has sent a byte.
    if case.connection == "kept" and (case.leaves or case.change == "none"):
        return False
    if case.change == "visitor-cancels" and case.protocol != "https2":
        return False
    return not case.leaves or (pod.way == "stall" and pod.moment != "reuse" and not pod.recovers)


def choose(change: str, pattern: str, count: int, seed: int) -> list[Case]:
    """Return cases whose names match, spread evenly over the pairs of a behavior and a method."""
    rest = _behaviors(), METHODS, BODY_BYTES, PROTOCOLS, CONNECTIONS, ENCODINGS
    possible = filter(_is_possible, itertools.starmap(Case, itertools.product([change], *rest)))
    cases = [case for case in possible if not pattern or re.search(pattern, str(case))]
    random.Random(f"{seed} {change}").shuffle(cases)
    taken: Counter[tuple[Behavior, str]] = Counter()

    def turn(case: Case) -> int:
        taken[case.pod, case.method] += 1
        return taken[case.pod, case.method]

    return sorted(cases, key=turn)[:count]
