"""The health of one object: the result of its rule, and all that the readers of health see.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Any, NamedTuple, Self, TypedDict, Unpack

from holdfast.api.advice.recovery_steps import Precondition, RecoveryStep, applicable, safest_first
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

    _ReleasedBase = object
else:
    # Released callers use a problem as a string. The type checker keeps our own code from that.
    _ReleasedBase = str


_CODE = re.compile(r"[A-Z][A-Za-z0-9]{0,127}")


class ProblemState(StrEnum):
    """How serious a problem is."""

    NOTICE = "Notice"
    """It may be intended, or only explains another problem."""
    IN_PROGRESS = "InProgress"
    """It is expected to end by itself."""
    LASTING = "Lasting"
    """Someone should look at it, although it may still end by itself."""
    FAILED = "Failed"
    """It will not end unless someone changes something."""


class DiagnosisHint(NamedTuple):
    """A suggestion for the user. Unlike a proposed scheduling fix, it has not been verified."""

    text: str
    command: str = ""
    """A command to run, or the lines of a manifest."""


class LogSource(NamedTuple):
    """A container log that probably shows the cause. The client fetches it with its own access."""

    namespace: str
    pod: str
    container: str
    previous: bool
    """Whether to read the log of the previous container instance, as with `logs --previous`."""


class ProblemFields(TypedDict, total=False):
    """The fields of a `HealthProblem` that `Diagnosis.report` passes on."""

    since: float
    subject: Key | None
    label: str
    detail: str
    headline: str
    pod: CacheEntry | None
    origins: tuple[Key, ...]
    blocks: bool
    is_muted: bool
    is_quiet: bool
    topic: str


class ProblemChanges(ProblemFields, total=False):
    """All fields of a `HealthProblem`."""

    reason: str
    cause: str
    state: ProblemState
    step: DiagnosisHint | None
    steps: tuple[RecoveryStep, ...]


@dataclass(frozen=True, eq=False)
class HealthProblem(_ReleasedBase):
    """One thing that is wrong. As a string it is its cause, for display: decide by its fields."""

    reason: str
    """A CamelCase code that stays the same while the problem lasts."""
    cause: str
    """A sentence in which "it" is the object."""
    state: ProblemState = ProblemState.NOTICE
    since: float = 0.0
    """When it began, in Unix seconds, or 0 if that is unknown."""
    step: DiagnosisHint | None = None
    """What to do about it."""
    subject: Key | None = None
    """The object that has it. `HealthRules.examine` fills in the examined one."""
    label: str = ""
    """The object's state in a few words, for a list. The default is the reason."""
    detail: str = ""
    """The cause for a reader that names the state itself, as in "failed: DETAIL", if it differs."""
    headline: str = ""
    """The cause for a list, where it follows the label, if it differs."""
    pod: CacheEntry | None = None
    """The pod that shows it."""
    origins: tuple[Key, ...] = ()
    """Other objects that may cause it. If one has a lasting problem, lists show only that."""
    blocks: bool = True
    """Whether it keeps the object from being ready. A notice never does."""
    is_muted: bool = False
    """Whether it needs no attention, because the user asked for it or it is long past."""
    is_quiet: bool = False
    """Whether lists show it without an alert, because the harm is over or it may only be slow."""
    topic: str = ""
    """A word for a warning about an object that still works, such as "certificate".

    Each topic is an alert of its own, and never hides another problem.
    """
    steps: tuple[RecoveryStep, ...] = ()
    """Alternative ways to end it, the safest first. If there are any, `step` shows the first."""

    def __new__(cls, reason: str, cause: str, *_args: object, **_fields: object) -> Self:  # noqa: ARG004
        """Create the string. The data class sets the fields."""
        return super().__new__(cls, cause)  # type: ignore[call-arg]

    def __eq__(self, other: object) -> bool:
        """Compare with another problem by reason and cause, or with a string by cause."""
        if isinstance(other, HealthProblem):
            return (self.reason, self.cause) == (other.reason, other.cause)
        return self.cause == other

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self.cause)

    def __getnewargs__(self) -> Any:
        """Let `copy` and `pickle` call `__new__`."""
        return self.reason, self.cause

    @property
    def needs_attention(self) -> bool:
        """Whether it belongs in a list of the cluster's problems."""
        return self.state in (ProblemState.LASTING, ProblemState.FAILED) and not self.is_muted

    def about(self, name: str, **changes: Unpack[ProblemChanges]) -> HealthProblem:
        """Return the problem as another object reports it, after the name of its own."""
        detail = self.detail and f"{name}: {self.detail}"
        return replace(replace(self, cause=f"{name}: {self.cause}", detail=detail), **changes)

    def to_message(self) -> wire.ProblemDetail:
        """Return the problem for a gRPC reply."""
        message = wire.ProblemDetail(
            reason=self.reason,
            state=self.state,
            cause=self.cause,
            detail=self.detail or self.cause,
            since_time=self.since,
            origins=[wire.ProblemObject(**key._asdict()) for key in self.origins],
            object=wire.ProblemObject(**self.subject._asdict()) if self.subject else None,
        )
        if self.step:
            message.step.text = self.step.text
            message.step.lines.extend(self.step.command.splitlines())
        for step in self.steps:
            message.steps.add(
                text=step.sentence, lines=step.commands, machine=step.machine, erases=step.erases
            )
        return message


@dataclass(slots=True)
class Diagnosis:
    """The result of examining one object."""

    problems: list[HealthProblem] = field(default_factory=list)
    """The problems of the object itself."""
    hints: list[DiagnosisHint] = field(default_factory=list)
    logs: list[LogSource] = field(default_factory=list)
    related: list[CacheEntry] = field(default_factory=list)
    """Objects that this one depends on and that the caller may read; they are examined too."""
    summary: str = ""
    """The object's state in one clause, shown when nothing is wrong."""
    failed_job: CacheEntry | None = None
    """A Job whose pods are gone, so that only the logs that nodes keep can show the cause."""
    inherited: list[HealthProblem] = field(default_factory=list)
    """The problems of its pods or of related objects that decide its state."""
    shared: dict[Hashable, Diagnosis] = field(default_factory=dict)
    """Incidents that affect several objects, such as failing requests. Readers show each once."""
    progress: str = ""
    """The ordinary step that it has yet to finish, which is no problem."""
    is_stale: bool = False
    """Whether its status describes an earlier spec, so that its problems may be over."""
    unmeasured: str = ""
    """Why nobody can tell whether it works (I16). Lists show that, and its alert stays as it is."""

    def report(
        self,
        reason: str,
        cause: str,
        hint: str = "",
        command: str = "",
        *,
        state: ProblemState = ProblemState.LASTING,
        steps: Sequence[RecoveryStep] = (),
        **fields: Unpack[ProblemFields],
    ) -> None:
        """Record a problem, and what to do about it. `fields` are those of `HealthProblem`."""
        ordered = safest_first(steps)
        hints = [hint_of(step) for step in ordered]
        hints += [DiagnosisHint(hint, command)] if hint else []
        first = hints[0] if hints else None
        self.problems.append(
            HealthProblem(reason, cause, state, step=first, steps=ordered, **fields)
        )
        for item in hints:
            self.suggest(*item)

    def note(self, reason: str, cause: str, hint: str = "", command: str = "") -> None:
        """Record a notice, which does not affect the object's state."""
        self.report(reason, cause, hint, command, state=ProblemState.NOTICE)

    def propose(self, reason: str, *steps: RecoveryStep) -> None:
        """Add ways to end the latest problem with this reason, which must have been recorded."""
        index = max(i for i, problem in enumerate(self.problems) if problem.reason == reason)
        ordered = safest_first((*self.problems[index].steps, *steps))
        first = hint_of(ordered[0])
        self.problems[index] = replace(self.problems[index], step=first, steps=ordered)
        for step in ordered:
            self.suggest(*hint_of(step))

    def keep_applicable(self, holds: Collection[Precondition]) -> None:
        """Drop the steps, and their hints, whose preconditions are not among those that hold."""
        for index, problem in enumerate(self.problems):
            if (kept := applicable(problem.steps, holds)) == problem.steps:
                continue
            dropped = [hint_of(step) for step in problem.steps if step not in kept]
            self.hints = [hint for hint in self.hints if hint not in dropped]
            first = hint_of(kept[0]) if kept else None
            self.problems[index] = replace(problem, step=first, steps=kept)

    def update(self, *reasons: str, **changes: Unpack[ProblemChanges]) -> None:
        """Change fields of the problems with these reasons, or of all if none is given."""
        self.problems = [
            replace(problem, **changes) if not reasons or problem.reason in reasons else problem
            for problem in self.problems
        ]

    def reword(self, rewrite: Callable[[str], str]) -> None:
        """Pass the sentences of its own problems, and of its hints, through a function."""
        self.hints = [hint._replace(text=rewrite(hint.text)) for hint in self.hints]
        self.problems = [
            replace(
                each,
                cause=rewrite(each.cause),
                detail=rewrite(each.detail),
                headline=rewrite(each.headline),
                step=each.step and each.step._replace(text=rewrite(each.step.text)),
            )
            for each in self.problems
        ]

    def include(self, other: Diagnosis) -> None:
        """Add the problems, hints and logs of another diagnosis of the same object."""
        self.problems += other.problems
        self.logs += [log for log in other.logs if log not in self.logs]
        for hint in other.hints:
            self.suggest(*hint)

    def await_controller(
        self, progress: str = "its controller has not seen the change yet"
    ) -> None:
        """Record that the status does not describe the present spec yet."""
        self.progress, self.is_stale = progress, True

    @property
    def causes(self) -> list[str]:
        """The sentences of its own problems, to show them, and to avoid showing one twice."""
        return [problem.cause for problem in self.problems]

    def lasting(self) -> list[HealthProblem]:
        """Return the own and inherited problems that need attention."""
        return [problem for problem in (*self.problems, *self.inherited) if problem.needs_attention]

    def obstacle(self) -> HealthProblem | None:
        """Return the worst thing that keeps the object from being ready, or None if it is ready."""
        if not (self.problems or self.inherited or self.progress):
            return None
        known = () if self.is_stale else (*self.problems, *self.inherited)
        blocking = [item for item in known if item.blocks and item.state is not ProblemState.NOTICE]
        if self.progress and not blocking:
            blocking = [HealthProblem("Progressing", self.progress, ProblemState.IN_PROGRESS)]
        return first_of(
            [item for item in blocking if item.state is ProblemState.FAILED] or blocking
        )

    def suggest(self, hint: str, command: str = "") -> None:
        """Record what the user can do, unless the same hint is already recorded."""
        if DiagnosisHint(hint, command) not in self.hints:
            self.hints.append(DiagnosisHint(hint, command))


def first_of(problems: Sequence[HealthProblem]) -> HealthProblem | None:
    """Return the first problem, continued by the others that have its label, or None."""
    if not problems:
        return None
    label = problems[0].label or problems[0].reason
    alike = [problem for problem in problems if (problem.label or problem.reason) == label]
    details = dict.fromkeys(problem.detail or problem.cause for problem in alike)
    steps = safest_first(dict.fromkeys(step for problem in alike for step in problem.steps))
    return replace(
        problems[0],
        label=label,
        cause=join_causes(alike),
        detail="; ".join(details),
        step=hint_of(steps[0]) if steps else problems[0].step,
        steps=steps,
    )


def join_causes(problems: Iterable[HealthProblem]) -> str:
    """Return the causes of some problems as one sentence."""
    return "; ".join(problem.cause for problem in problems)


def hint_of(step: RecoveryStep) -> DiagnosisHint:
    """Return a step as a reader shows it, with its machine and its loss."""
    return DiagnosisHint(step.sentence, "\n".join(step.commands))


def reason_code(text: str, default: str) -> str:
    """Return a reason that another program wrote if it is in CamelCase, or else the default."""
    return text if _CODE.fullmatch(text) else default
