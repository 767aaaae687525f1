"""Advice as data: the exact commands that end a problem, where to run them, and what they erase.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import StrEnum
from pathlib import PurePath


class Precondition(StrEnum):
    """Something that must be true for a step to work, or to be the right one."""

    QUORUM = "Quorum"
    """The control nodes have a leader, and so accept writes."""
    LOST_MAJORITY = "LostMajority"
    """Too few control nodes answer to elect a leader."""
    OTHER_MEMBER = "OtherMember"
    """The cluster has more than one control node."""
    CREDENTIALS = "Credentials"
    """The reader has credentials that the cluster accepts for the step."""
    INSTALLED = "Installed"
    """systemd runs the cluster's programs, and not `holdfast up`."""


@dataclass(frozen=True, slots=True)
class RecoveryStep:
    """One way to end a problem, or to get closer to that. A test must run its commands (I17)."""

    text: str
    """What it does, as an instruction, such as "open the port"."""
    commands: tuple[str, ...]
    """Shell commands without placeholders, to be run in order. Build each with `shell_line`."""
    machine: str = ""
    """The machine on which root must run them, or "" if they only need access to the API."""
    erases: str = ""
    """What is lost for good, such as "the snapshot shop/monday", or "" if nothing is."""
    needs: tuple[Precondition, ...] = ()
    """It is shown only if all of these hold. See `applicable`."""

    @property
    def sentence(self) -> str:
        """The text together with the machine and the loss, for a reader."""
        place = f"as root on {self.machine}, " if self.machine else ""
        return place + self.text + (f", which erases {self.erases}" if self.erases else "")


def shell_line(*words: str) -> str:
    """Return a command in which a shell takes each word literally."""
    return shlex.join(words)


def repair_step(machine: str, text: str = "find and repair the damage") -> RecoveryStep:
    """Return the step that runs `holdfast repair` on a machine."""
    return RecoveryStep(text, ("holdfast repair",), machine)


def replacement_step(node: str, machine: str = "") -> RecoveryStep:
    """Return the step with which a clone takes the place of its original."""
    text = f"take the place of {node} if the original machine is gone for good"
    erases = f"what {node} has written to its volumes since the disk was copied"
    return RecoveryStep(text, ("holdfast repair --replace-original",), machine, erases)


def volume_owners_step(machine: str = "") -> RecoveryStep:
    """Return the step that undoes a recursive chown or chmod in a node's volumes."""
    text = "give the volumes' files the owners and modes that they had"
    return RecoveryStep(text, ("holdfast repair --restore-volume-owners",), machine)


def disk_usage_step(directory: PurePath, machine: str = "", *, of_inodes: bool) -> RecoveryStep:
    """Return the step that searches the whole file system of a directory for what fills it."""
    point = shell_line("findmnt", "-nfo", "TARGET", "-T", str(directory))
    flag, what = ("-x --inodes", "inodes") if of_inodes else ("-xh", "space")
    command = f'du {flag} "$({point})" | sort -h | tail'
    return RecoveryStep(f"find what uses the {what}, and delete some of it", (command,), machine)


def applicable(
    steps: Iterable[RecoveryStep], holds: Collection[Precondition]
) -> tuple[RecoveryStep, ...]:
    """Return the steps whose preconditions all hold, the safest first."""
    return safest_first(step for step in steps if all(need in holds for need in step.needs))


def safest_first(steps: Iterable[RecoveryStep]) -> tuple[RecoveryStep, ...]:
    """Return the steps that erase nothing, and then the others, each in the given order."""
    return tuple(sorted(steps, key=lambda step: bool(step.erases)))
