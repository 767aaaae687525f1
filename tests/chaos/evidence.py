"""The observations of a chaos run, which are the only input of the checkers and the report.

A run injects rounds of faults into a real cluster, and checks the promises in docs/ARCHITECTURE.md.
Times are in seconds since the start of the run.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, NamedTuple

from tests.chaos.faults import Fault, Machine
from tests.chaos.plan import Round


class ProbeType(StrEnum):
    """The type of a request from the prober, a script on each node that tests a Service."""

    SERVICE = "service"  # a new connection to the Service, which returns a pod's name
    NAME = "name"  # a DNS query for the Service's name, which returns an address
    GATEWAY = "gateway"  # like SERVICE, but through an Ingress and any of the gateways


class Request(NamedTuple):
    """One request from a machine's prober.

    `asked` is the type of the request, and `answer` is the response or the error.
    """

    at_s: float
    took_s: float
    machine: str
    asked: ProbeType
    ok: bool
    answer: str

    @property
    def over_s(self) -> float:
        """Return when the request completed or timed out."""
        return self.at_s + self.took_s


@dataclass(slots=True)
class InjectedFault:
    """The timeline of one injected fault."""

    fault: Fault
    began_s: float
    """When injecting the fault began."""
    undone_s: float = float("inf")
    """When undoing the fault began."""
    back_s: float = float("inf")
    """When the affected machines had recovered."""
    cut_s: float = float("inf")
    """When a partition was in place on all machines, which takes a login to each of them."""


class ObjectChange(NamedTuple):
    """One watch event. `object` is None for a deletion."""

    at_s: float
    revision: int
    resource: str
    namespace: str
    name: str
    object: Any


class Attempt(NamedTuple):
    """A request made with a node's certificate. `allowed` is whether it should succeed."""

    at_s: float
    node: str
    action: str
    allowed: bool
    answer: str  # "" on success, otherwise the error's reason


class LiveMember(NamedTuple):
    """An observation that a StatefulSet's pod had a process on a machine."""

    at_s: float
    machine: str
    name: str
    uid: str


class PodProcess(NamedTuple):
    """The main process of a pod of the workload."""

    name: str
    uid: str
    process: str
    """The string "boot ID/PID/start time", which is unique on its machine even across reboots."""
    data_id: str = ""
    """The random ID that the process found in its volume or wrote there; "" without a volume."""


class ProcessSnapshot(NamedTuple):
    """All pods of the workload that had a process on a machine at one moment."""

    at_s: float
    machine: str
    pods: tuple[PodProcess, ...]


class ProcessStall(NamedTuple):
    """A time in which a process had work to do, but did not run."""

    at_s: float
    machine: str
    took_s: float
    program: str
    cause: str
    """A phrase such as "waited for a CPU"."""


class Settling(NamedTuple):
    """The wait for convergence after a round. `left` is what did not converge, or ""."""

    at_s: float
    took_s: float
    left: str


class Violation(NamedTuple):
    """A violation of a promise. `at_s` is None if its time is unknown."""

    at_s: float | None
    sentence: str
    """The message that describes the violation."""


@dataclass
class Evidence:
    """Everything that was observed in one run."""

    seed: int
    minutes: float
    """The requested duration of the run (`--minutes`)."""
    machines: tuple[Machine, ...]
    plan: tuple[Round, ...] = ()
    length_s: float = 0.0
    """The actual duration of the run."""
    patience: float = 1.0
    """The factor by which all time limits are multiplied (`--patience`)."""
    injected: list[InjectedFault] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)
    object_changes: list[ObjectChange] = field(default_factory=list)
    attempts: list[Attempt] = field(default_factory=list)
    lives: list[LiveMember] = field(default_factory=list)
    """The sightings of StatefulSet pods' processes on machines."""
    snapshots: list[ProcessSnapshot] = field(default_factory=list)
    stalls: list[ProcessStall] = field(default_factory=list)
    """They explain failed requests, and never excuse them."""
    settlings: list[Settling] = field(default_factory=list)
    leaders: list[tuple[float, str]] = field(default_factory=list)
    """Leader changes as (time, name). The name is "" if no member claimed to be leader."""
    written: list[float] = field(default_factory=list)
    """The times at which writes were acknowledged."""
    histories: dict[str, list[Violation]] = field(default_factory=dict)
    """The violations in the clients' reads, writes and watches, by promise number, such as "I1"."""
    counts: dict[str, int] = field(default_factory=dict)
    """The numbers of client operations, watches, watch events and retries."""
    interruption: str = ""
    """Why the run stopped early, or ""."""

    def interrupted(self, reason: str) -> Evidence:
        """Return the observations up to the end of the last finished round.

        Later ones would look like violations: the cluster had no time to recover from their fault.
        """
        end_s = max((each.at_s + each.took_s for each in self.settlings), default=0.0)
        timed = "requests", "object_changes", "attempts", "lives", "snapshots", "stalls"
        return replace(
            self,
            interruption=reason,
            length_s=end_s,
            injected=[fault for fault in self.injected if fault.began_s <= end_s],
            leaders=[change for change in self.leaders if change[0] <= end_s],
            **{
                name: [each for each in getattr(self, name) if each.at_s <= end_s] for name in timed
            },
        )
