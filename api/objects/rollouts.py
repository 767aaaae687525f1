"""The annotations and conditions of automatic rollbacks and canary steps.

You set the policy on a Deployment, StatefulSet or DaemonSet. Its controller records the progress on
the revisions (ReplicaSets or ControllerRevisions), because `kubectl replace` and `kubectl rollout
undo` overwrite a workload's own annotations.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import difflib
import json
import re
from enum import StrEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.objects import conditions, records
from holdfast.api.values import times

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from holdfast.api.objects.field_errors import FieldErrors

PREFIX = "holdfast.dev/"
AUTO_ROLLBACK = "holdfast.dev/auto-rollback"
CANARY_STEPS = "holdfast.dev/canary-steps"
PROGRESS_DEADLINE = "holdfast.dev/progress-deadline"
ROLLBACK_WINDOW = "holdfast.dev/rollback-window"
ACTION = "holdfast.dev/rollout-action"
"""A `RolloutAction`. The controller performs it once, and removes the annotation."""
RECORD = "holdfast.dev/rollout-state"
"""On a revision: its `RevisionRecord`."""
CANARY_TRAFFIC = "holdfast.dev/canary-traffic"
"""On a revision: the percentage of requests that the gateway sends to its pods."""

ROLLED_BACK = "RolledBack"
"""The condition that is True while the last good revision runs in place of the spec's."""
OLD_POD_STOPPING = "OldPodStopping"
"""The reason code of a rollout that waits out the grace period of an old pod."""
ANALYSIS = "RolloutAnalysis"
"""The condition that is True while a canary step or the rollback window is pending."""


class ReleaseReason(StrEnum):
    """The reasons of `ANALYSIS` while an application's release decides about the rollout."""

    RELEASING = "Releasing"
    """There is nothing to report."""
    ANALYZING = "ReleaseAnalyzing"
    """The comparison of requests needs more time."""
    REQUESTS_FAILED = "RequestsFailed"
    """The new revision answers clearly worse than the last good one."""
    PROMOTED = "ReleasePromoted"
    ROLLING_BACK = "ReleaseRollingBack"


DEFAULT_STEPS = "5%:30s, 25%:1m, 50%:1m"
DEFAULT_WINDOW_S = 60.0
DEFAULT_DEADLINE_S = 600.0
STEPS_MAX = 20
MANUAL = "manual"
_COMPARED_MAX = 20
"""The most annotation keys of one workload that are checked for a misspelling."""
_STEP = re.compile(r"([0-9]{1,3})\s*%\s*:\s*(\S+)")


class RolloutAction(StrEnum):
    """What a user can ask of a rollout."""

    PROMOTE = "promote"
    """End the present canary step or rollback window."""
    PROMOTE_FULL = "promote-full"
    """Roll the revision out without steps or checks, even if it has failed."""
    ABORT = "abort"
    RETRY = "retry"


class CanaryStep(NamedTuple):
    """A share of the requests, and how long the new revision must serve it."""

    percent: int
    duration_s: float | None
    """None means until the rollout is promoted."""

    def __str__(self) -> str:
        if self.duration_s is None:
            return f"{self.percent} % until promoted"
        return f"{self.percent} % for {format_duration(self.duration_s)}"


class RolloutPolicy(NamedTuple):
    """What a workload's annotations ask of its rollouts."""

    steps: tuple[CanaryStep, ...]
    deadline_s: float
    """How long a new pod on a ready node may stay unready."""
    window_s: float
    """How long the checks continue after the last pod is replaced."""


class RevisionPhase(StrEnum):
    """How far the rollout of a revision has come."""

    CANARY = "Canary"
    REPLACING = "Replacing"
    OBSERVING = "Observing"
    """All pods are replaced, and the rollback window is open."""
    FORCED = "Forced"
    """Pods are being replaced without checks."""
    STABLE = "Stable"
    """The last good revision. A workload has at most one."""
    RETIRED = "Retired"
    """An earlier good revision."""
    FAILED = "Failed"


class RevisionRecord(NamedTuple):
    """The state of one revision's rollout, which a new leader continues from."""

    phase: RevisionPhase
    step: int = 0
    """The index of the canary step."""
    percent: int = 0
    """The share of the last canary step whose pods were ready."""
    since: float = 0.0
    """When the timer of the step or phase started, in Unix seconds, or 0 if it is not running."""
    suspected_at: float = 0.0
    """When its requests failed the analysis, while that awaits confirmation. Otherwise 0."""
    message: str = ""
    """Why it failed or is suspected, or what the analysis of a good revision found."""
    superseded: bool = False
    """Whether the workload has asked for another template since this one failed."""
    before: tuple[tuple[str, float, float], ...] = ()
    """For each criterion: its name, the last good revision's bad share, and a bound on that."""
    is_undo: bool = False
    """Whether this unfinished rollout returns to a revision that was good before."""
    release: str = ""
    """The ApplicationRelease that decides about the revision, until its end has been applied."""
    is_promoted: bool = False
    """Whether a user has asked that release to end its watch."""
    first_status: int = 0
    """The status with which the stable revision's newest pod answered its first request, or 0."""

    def encode(self) -> str:
        """Return the value of the annotation `RECORD`."""
        fields = {name: value for name, value in self._asdict().items() if value}
        return json.dumps(fields, separators=(",", ":"))


def record_of(revision: Any) -> RevisionRecord | None:
    """Return the record of a ReplicaSet or ControllerRevision, or None if it has no valid one."""
    text = revision.metadata.annotations.get(RECORD)
    if not text:
        return None
    try:
        fields = json.loads(text)
        record = RevisionRecord(
            RevisionPhase(fields["phase"]),
            max(0, int(fields.get("step", 0))),
            min(100, max(0, int(fields.get("percent", 0)))),
            float(fields.get("since", 0)),
            float(fields.get("suspected_at", 0)),
            str(fields.get("message", "")),
            bool(fields.get("superseded")),
            tuple(
                (str(name), float(share), float(bound))
                for name, share, bound in fields.get("before", ())
            ),
            bool(fields.get("is_undo")),
            str(fields.get("release", "")),
            bool(fields.get("is_promoted")),
            int(fields.get("first_status", 0)),
        )
        return records.checked(record)
    except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
        return None


def format_duration(seconds: float) -> str:
    """Format a duration such as "30s", "1m" or "1h30m"."""
    text = times.duration_text(round(seconds * 1e9))
    return re.sub(r"(?<=h)0m$", "", re.sub(r"(?<=m)0s$", "", text))


def parse_steps(text: str) -> tuple[CanaryStep, ...]:
    """Parse the value of `CANARY_STEPS`. Raises ValueError with a sentence."""
    if text == "false":
        return ()
    parts = (DEFAULT_STEPS if text == "true" else text).split(",")
    if len(parts) > STEPS_MAX:
        raise ValueError(f"must have at most {STEPS_MAX} steps")
    steps: list[CanaryStep] = []
    for part in parts:
        match = _STEP.fullmatch(part.strip())
        if match is None:
            raise ValueError(f'must be "true" or steps such as "5%:30s, 25%:{MANUAL}, 50%:1m"')
        percent = int(match[1])
        if not 1 <= percent <= 100:
            raise ValueError("each share must be between 1% and 100%")
        if steps and percent < steps[-1].percent:
            raise ValueError("a share must not be smaller than the one before it")
        steps.append(CanaryStep(percent, None if match[2] == MANUAL else _seconds(match[2], 1)))
    return tuple(steps)


def _seconds(text: str, minimum_s: int) -> float:
    seconds = times.parse_field_duration_s(text)
    if seconds < minimum_s:
        raise ValueError(f"a duration must be at least {minimum_s}s")
    return seconds


def _one_of(*values: str) -> Callable[[str], None]:
    def check(text: str) -> None:
        if text not in values:
            raise ValueError("must be one of " + ", ".join(f'"{value}"' for value in values))

    return check


_PARSERS: Mapping[str, Callable[[str], Any]] = {
    AUTO_ROLLBACK: _one_of("true", "false"),
    CANARY_STEPS: parse_steps,
    PROGRESS_DEADLINE: lambda text: _seconds(text, 1),
    ROLLBACK_WINDOW: lambda text: _seconds(text, 0),
    ACTION: _one_of(*RolloutAction),
}


def _parsed(workload: Any, key: str, default: Any) -> Any:
    """Return an annotation's parsed value, or `default` if it is missing or invalid."""
    text = workload.metadata.annotations.get(key)
    try:
        return default if text is None else _PARSERS[key](text)
    except ValueError:
        return default


def policy_of(workload: Any) -> RolloutPolicy | None:
    """Return a workload's policy, or None if it has not opted in. Invalid values are ignored."""
    steps = _parsed(workload, CANARY_STEPS, ())
    if not steps and workload.metadata.annotations.get(AUTO_ROLLBACK) != "true":
        return None
    if _strategy_of(workload).type == "OnDelete":
        return None
    deadline_s = getattr(workload.spec, "progressDeadlineSeconds", 0) or DEFAULT_DEADLINE_S
    return RolloutPolicy(
        () if _canary_obstacle(workload) else steps,
        _parsed(workload, PROGRESS_DEADLINE, deadline_s),
        max(_parsed(workload, ROLLBACK_WINDOW, DEFAULT_WINDOW_S), workload.spec.minReadySeconds),
    )


def action_of(workload: Any) -> RolloutAction | None:
    """Return the action that the workload's controller has yet to perform."""
    text = workload.metadata.annotations.get(ACTION)
    return next((action for action in RolloutAction if action == text), None) if text else None


def true_condition(workload: Any, kind: str) -> Any:
    """Return the workload's condition `ROLLED_BACK` or `ANALYSIS` if it is True, or None."""
    condition = conditions.condition(workload.status.conditions, kind)
    return condition if condition is not None and condition.status == "True" else None


def release_condition(workload: Any) -> Any:
    """Return the workload's condition `ANALYSIS` if it has a `ReleaseReason`, or None."""
    condition = conditions.condition(workload.status.conditions, ANALYSIS)
    return condition if condition is not None and condition.reason in [*ReleaseReason] else None


def _strategy_of(workload: Any) -> Any:
    spec = workload.spec
    return spec.strategy if hasattr(spec, "strategy") else spec.updateStrategy


def _canary_obstacle(workload: Any) -> str:
    strategy = _strategy_of(workload)
    if strategy.type != "RollingUpdate":
        return f"needs the strategy RollingUpdate, not {strategy.type}"
    if getattr(strategy.rollingUpdate, "partition", 0):
        return "cannot be combined with spec.updateStrategy.rollingUpdate.partition"
    return ""


def _violations(workload: Any) -> Iterator[tuple[str, str, str]]:
    """Yield the key, the value and the violated rule of each invalid annotation."""
    annotations = workload.metadata.annotations
    for key, parse in _PARSERS.items():
        if (text := annotations.get(key)) is None:
            continue
        try:
            parse(text)
        except ValueError as error:
            yield key, text, str(error)
            continue
        if key == CANARY_STEPS and text != "false" and (obstacle := _canary_obstacle(workload)):
            yield key, text, obstacle
        elif (key, text) == (AUTO_ROLLBACK, "true") and _strategy_of(workload).type == "OnDelete":
            yield key, text, "needs the strategy RollingUpdate, not OnDelete"
        elif (key, text) == (AUTO_ROLLBACK, "false") and _parsed(workload, CANARY_STEPS, ()):
            yield key, text, f"cannot be turned off, because {CANARY_STEPS} implies it"
        elif key == ACTION and policy_of(workload) is None:
            yield key, text, f"needs the annotation {AUTO_ROLLBACK} or {CANARY_STEPS}"


def validate(new: Any, old: Any) -> FieldErrors:
    """Return the errors in a workload's annotations, except those that `old` has too."""
    from holdfast.api.objects.field_errors import FieldErrors

    errors = FieldErrors()
    for key, text, rule in _violations(new):
        if old is None or (key, text, rule) not in _violations(old):
            errors.invalid(f"metadata.annotations[{key}]", text, rule)
    return errors


def warnings(workload: Any) -> Iterator[str]:
    """Yield a warning for each rollout annotation that is misspelled or has no effect."""
    keys = sorted(key for key in workload.metadata.annotations if key.startswith(PREFIX))
    for key in keys[:_COMPARED_MAX]:
        if key in (PROGRESS_DEADLINE, ROLLBACK_WINDOW) and policy_of(workload) is None:
            yield f"the annotation {key} has no effect without {AUTO_ROLLBACK} or {CANARY_STEPS}"
        elif key not in (*_PARSERS, RECORD):
            known = [name.removeprefix(PREFIX) for name in _PARSERS]
            for name in difflib.get_close_matches(key.removeprefix(PREFIX), known, 1, 0.8):
                yield f"the annotation {key} is unknown; did you mean {PREFIX}{name}?"
