"""The marks of a Deployment whose pods each have a slot, as the tasks of a Swarm service do.

A slot is a number from 1, or a node. A pod gets the slot of the one that it replaces, and with it
that slot's claims. The pod template names the claims of the first slot, so whatever reads only
the template sees an ordinary workload.

Anyone who may edit a workload can write the annotations, so an invalid one is read as absent.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec

SLOTS = "holdfast.dev/slots"
"""On a Deployment's pod template: a `SlotKind`."""
SLOT_LABEL = "holdfast.dev/slot"
"""On a pod with a numbered slot: its number."""
SLOT_CLAIMS = "holdfast.dev/slot-claims"
"""On a pod template: CLAIM=PATTERN for each claim of which every slot has its own, with commas."""
NUMBER = "{}"
"""Stands for the number of a claim in a pattern."""
_DIGITS = re.compile("[1-9][0-9]{0,9}")


class SlotKind(StrEnum):
    """What the slots of a Deployment are."""

    NUMBERED = "Numbered"
    PER_NODE = "PerNode"
    """Unless the Deployment is scaled to 0, its replicas follow the number of suitable nodes."""


def kind_in(annotations: Mapping[str, str]) -> SlotKind | None:
    """Return the kind of slots that the annotations of a pod or a template ask for, if any."""
    text = annotations.get(SLOTS)
    return SlotKind(text) if text and text in [*SlotKind] else None


def has_slots(pod: Pod | PodTemplateSpec) -> bool:
    """Return whether a pod, or each pod of a template, has a slot of either kind."""
    return kind_in(pod.metadata.annotations) is not None


def is_per_node(pod: Pod | PodTemplateSpec) -> bool:
    """Return whether a pod belongs to its node, so that no pod on another node replaces it."""
    return kind_in(pod.metadata.annotations) is SlotKind.PER_NODE


def number_of(pod: Pod) -> str:
    """Return the number of a pod's slot, or "" if it has none."""
    text = pod.metadata.labels.get(SLOT_LABEL, "")
    return text if _DIGITS.fullmatch(text) else ""


def format_claims(patterns: Mapping[str, str]) -> str:
    """Return the value of `SLOT_CLAIMS`."""
    return ",".join(f"{name}={patterns[name]}" for name in sorted(patterns))


def claim_patterns(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return the patterns in the annotations of a template, by the name of the first claim."""
    pairs = (entry.partition("=") for entry in annotations.get(SLOT_CLAIMS, "").split(","))
    return {name: pattern for name, _, pattern in pairs if name and NUMBER in pattern}


def claim_name(first: str, pattern: str, number: int) -> str:
    """Return the name of the claim with this number, which counts from 1."""
    return first if number == 1 else pattern.replace(NUMBER, str(number))


def further_claims(pattern: str, names: Iterable[str]) -> list[str]:
    """Return those of some names that belong to the claims 2, 3 and so on, in that order."""
    start = pattern.index(NUMBER)
    numbers = ((name, _DIGITS.match(name, start)) for name in names)
    found = {
        int(digits): name
        for name, match in numbers
        if match
        for digits in (match[0][:end] for end in range(1, len(match[0]) + 1))
        if digits != "1" and pattern.replace(NUMBER, digits) == name
    }
    return [found[number] for number in sorted(found)]


def with_further_claims(
    annotations: Mapping[str, str], mounted: Iterable[str], existing: Iterable[str]
) -> set[str]:
    """Return the claims that a template mounts, with the existing ones of its other slots."""
    found, patterns = {*mounted}, claim_patterns(annotations)
    names = [*existing] if patterns else []
    return found.union(*(further_claims(patterns[name], names) for name in found & patterns.keys()))
