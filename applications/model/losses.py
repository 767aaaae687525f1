"""The reasons of the outages in a report, and the words for what a machine's loss would do.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.system.structures import multimaps
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import (
        ApplicationReport,
        ReportedMachine,
        ReportedOutage,
        ReportedService,
    )

NOTHING = "Nothing happens."
_NAMED_MAX = 8


class OutageReason(StrEnum):
    """Why a service would not work. The first six are those of `planning.losses.AbsenceReason`."""

    REPLACEMENT = "Replacement"
    FAILOVER = "Failover"
    EVICTION = "Eviction"
    LOCAL_VOLUME = "LocalVolume"
    NO_OTHER_MACHINE = "NoOtherMachine"
    NOT_REPLACED = "NotReplaced"
    NO_MAJORITY = "NoMajority"
    """The cluster has no leader then, so nothing is replaced."""
    STALE_ENDPOINTS = "StaleEndpoints"
    """It has other pods, but without a leader some connections still go to the lost ones."""
    STORAGE_UNAVAILABLE = "StorageUnavailable"
    """The storage pool cannot spare the machine."""
    STORAGE_PAUSE = "StoragePause"
    """Its pods keep running, but wait for their replicated volumes."""


_CAUSES: dict[str, str] = {
    OutageReason.NO_OTHER_MACHINE: "no other machine fits",
    OutageReason.NOT_REPLACED: "a second pod must not run",
    OutageReason.NO_MAJORITY: "too few control nodes are left",
    OutageReason.STALE_ENDPOINTS: "too few control nodes are left",
    OutageReason.STORAGE_UNAVAILABLE: "the storage pool needs it",
}


def is_fatal(machine: ReportedMachine) -> bool:
    """Return whether a part of the application would stay down until the machine returns."""
    is_lasting = any(not each.HasField("seconds") for each in machine.outages)
    return is_lasting or machine.hosts_lost or bool(machine.ports_lost)


def lines(report: ApplicationReport, now: float) -> list[tuple[str, str]]:
    """Return machines, and what their loss would do. Those with equal effects share a line."""
    by_text = multimaps.grouped(report.machines, lambda each: describe(each, now))
    found = [(listed([each.name for each in group]), text) for text, group in by_text.items()]
    return found + [("any other", NOTHING)] * (report.cluster.machines > len(report.machines))


def describe(machine: ReportedMachine, now: float) -> str:
    """Return what the loss of a machine would do, in one or more sentences."""
    by_effect = multimaps.grouped(machine.outages, _effect_of)
    sentences = [
        f"{listed([each.service for each in group])} {plural if len(group) > 1 else singular}"
        for (singular, plural), group in sorted(by_effect.items(), key=lambda e: -_seconds(e[1][0]))
    ]
    sentences += _entrances(machine)
    if machine.volumes:
        sentences.append(_backup(machine, now))
    return " ".join(f"{each}." for each in sentences) or NOTHING


def kept_together(service: ReportedService, flags: str) -> str:
    """Return the sentence about the volumes that keep a service's pods on one machine, or ""."""
    if not service.held_by:
        return ""
    advice = f"To spread them: holdfast app replicate {flags}"
    return f"{service.name} {held_phrase(service.held_by)}. {advice}"


def held_phrase(volumes: Sequence[str]) -> str:
    """Return the predicate of a service whose pods these volumes keep together."""
    noun = "volumes" if len(volumes) > 1 else "volume"
    return f"has all its pods on one machine, because of its {noun} {listed(volumes)}"


def listed(names: Sequence[str]) -> str:
    """Return names as in "a, b and c"."""
    if not 1 < len(names) <= _NAMED_MAX:
        return phrases.join_first(names, _NAMED_MAX)
    return f"{', '.join(names[:-1])} and {names[-1]}"


def _seconds(outage: ReportedOutage) -> float:
    return outage.seconds if outage.HasField("seconds") else float("inf")


def _effect_of(outage: ReportedOutage) -> tuple[str, str]:
    """Return the predicate for one service, and for several."""
    if outage.reason == OutageReason.STORAGE_PAUSE:
        rest = f"for storage for up to {cells.duration(outage.seconds)}"
        return f"waits {rest}", f"wait {rest}"
    span = "until it returns"
    if outage.HasField("seconds"):
        span = f"for about {cells.duration(outage.seconds)}"
    if cause := _CAUSES.get(outage.reason):
        span += f", because {cause}"
    if outage.reason == OutageReason.STALE_ENDPOINTS:
        return f"misses some connections {span}", f"miss some connections {span}"
    return f"is down {span}", f"are down {span}"


def _entrances(machine: ReportedMachine) -> Iterator[str]:
    if machine.hosts_lost:
        yield "No other gateway serves the hosts"
    elif machine.host_addresses:
        yield f"The hosts stop answering at {listed(machine.host_addresses)}"
    if ports := machine.ports_lost:
        yield (
            f"Its ports {listed(ports)} close" if len(ports) > 1 else f"Its port {ports[0]} closes"
        )


def _backup(machine: ReportedMachine, now: float) -> str:
    subject = f"It has the only copy of {listed(machine.volumes)}"
    if not machine.backup_at:
        return f"{subject}, without a complete backup"
    age = cells.duration(max(now - machine.backup_at, 0))
    doubt = ", and may be on its own disk" * machine.may_have_backup
    return f"{subject}, whose newest backup is {age} old{doubt}"
