"""What the finders of `holdfast repair` receive and return."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.tls.tokens import JoinTarget


@dataclass(frozen=True, slots=True)
class RepairOptions:
    """What the operator knows and the machine cannot find out."""

    addresses: tuple[str, ...] = ()
    """The machine's new addresses, at most one of each IP family."""
    servers: tuple[str, ...] = ()
    """The present addresses of control nodes, without ports."""
    token: JoinTarget | None = None
    backup: Path | None = None
    is_replacement: bool = False
    """Whether this machine, if it is a clone, takes the place of its original."""
    restores_volume_owners: bool = False
    """Whether to undo a recursive chown or chmod inside volumes too."""


@dataclass(frozen=True, slots=True)
class Repair:
    """One fault of the machine, and what can be done about it."""

    problem: str
    action: str = ""
    """What `perform` does, as an instruction. One run performs each action at most once."""
    perform: Callable[[], object] | None = None
    """It raises what `host.locked` reports. None means that the operator has to act."""
    advice: tuple[RecoveryStep, ...] = ()
    """What the operator can do if the problem remains."""
    is_symptom: bool = False
    """Whether its cause is unknown, so that it may pass while programs are starting."""
    is_exclusive: bool = False
    """Whether the later finders can be trusted only after this repair."""
