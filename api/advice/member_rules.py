"""The rules for control nodes and versions that `holdfast why`, `check` and `repair` share.

The leader applies them to what it knows. The command line applies them to what it can reach, which
is all that there is while the API is down.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from holdfast.api import release
from holdfast.api.advice.recovery_steps import Precondition, RecoveryStep, repair_step, shell_line
from holdfast.system.packages.outside_programs import RUNTIME_MINIMUM, is_old_runtime

REMOVED = "this control node was removed from the cluster: use another one"
"""The message with which a removed member rejects every request."""


class VoterCount(NamedTuple):
    """How many control nodes vote, and how many of those answer."""

    total: int
    answering: int
    is_replicated: bool = True
    """False if the state is in etcd, so that one control node is enough."""

    @property
    def spare(self) -> int:
        """How many more may be lost. It is negative once too few answer."""
        return self.answering - (self.total // 2 + 1 if self.is_replicated else 1)

    def preconditions(self, *, has_leader: bool) -> set[Precondition]:
        """Return those that hold."""
        holds = {
            Precondition.QUORUM: has_leader,
            Precondition.LOST_MAJORITY: self.is_replicated and not has_leader and self.spare < 0,
            Precondition.OTHER_MEMBER: self.total > 1,
        }
        return {precondition for precondition, is_true in holds.items() if is_true}

    @property
    def weakness(self) -> str:
        """Why this is a bad number of control nodes, or "" if it is a good one."""
        if not self.is_replicated or self.total % 2 or not self.total:
            return ""
        if self.total == 2:
            return "2 control nodes are worse than 1: the API stops if either of them fails"
        return f"{self.total} control nodes tolerate no more failures than {self.total - 1}"


def member_steps(name: str) -> list[RecoveryStep]:
    """Return the ways to deal with a control node that is down or does not replicate."""
    removal = RecoveryStep(
        "if the machine is gone for good, remove it",
        (shell_line("holdfast", "member", "remove", name),),
        erases=f"the membership of {name}",
        needs=(Precondition.QUORUM, Precondition.OTHER_MEMBER, Precondition.CREDENTIALS),
    )
    return [repair_step(name), removal]


def new_cluster_step(survivor: str) -> RecoveryStep:
    """Return the step with which an installed control node goes on without the lost majority."""
    return RecoveryStep(
        "if the other control nodes are gone for good, go on without them",
        (
            "systemctl stop holdfast-control",
            "holdfast recover --force-new-cluster --data-dir /var/lib/holdfast/control",
            "holdfast repair",
        ),
        survivor,
        erases="any writes that this control node had not received",
        needs=(Precondition.LOST_MAJORITY, Precondition.INSTALLED),
    )


class VersionProblem(NamedTuple):
    """A program of one machine whose version should change."""

    machine: str
    message: str
    fix: str
    is_supported: bool = False
    """Whether it is known to work meanwhile, as during an upgrade."""


def version_problems(
    newest: str, releases: Iterable[tuple[str, str]], runtimes: Iterable[tuple[str, str]]
) -> Iterator[VersionProblem]:
    """Compare the machines' releases with the newest control node's, and check their runtimes.

    Each pair is the name of a machine and a version. A runtime's is `containerRuntimeVersion`.
    """
    for name, text in releases:
        if (version := text.removeprefix("v")) in ("", newest):
            continue
        message = f"{name} has {version}, not {newest} as the newest control nodes"
        if release.why_too_old(name, version) or release.exceeds_skew(version, newest):
            fix = f"upgrade {name} one release at a time"
            yield VersionProblem(name, f"{message}: too far apart", fix)
        else:
            fix = f"finish the upgrade: bring {name} to {newest}"
            yield VersionProblem(name, message, fix, is_supported=True)
    too_old: dict[str, bool] = {}
    for name, runtime in runtimes:
        if runtime not in too_old:
            too_old[runtime] = is_old_runtime(runtime)
        if too_old[runtime]:
            message = f"{name} has {runtime.replace('://', ' ')}"
            yield VersionProblem(name, message, f"install {RUNTIME_MINIMUM} or newer")
