"""The annotations that say when the pods of a Deployment are restarted and replaced.

Neither is in the pod template, so changing them replaces no pod. Anyone who may edit a workload
can write them, so an invalid one is read as absent.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import NamedTuple, TypeVar

RESTART_TIMING = "holdfast.dev/restart-timing"
"""On a Deployment, from which its pods get it, or on a Job's template: a `RestartTiming`."""
UPDATE_PACE = "holdfast.dev/update-pace"
"""On a Deployment: an `UpdatePace`. With `maxSurge: 0`, a new pod then waits for the end of the
one that it replaces."""


class RestartTiming(NamedTuple):
    """What Swarm's restart policy has beyond a condition and a limit."""

    delay_s: int = 0
    """The least time between an exit and the restart."""
    window_s: int = 0
    """For how long a restart counts toward the limit. With 0, it does for good."""
    after_success: bool = False
    """Whether an exit with 0 is restarted and counted too."""


class UpdatePace(NamedTuple):
    """What Swarm's update and rollback settings have beyond a Deployment's strategy."""

    delay_s: int = 0
    """The time between one new pod becoming ready and the next replacement."""
    rollback_delay_s: int = 0
    rollback_pods: int = 0
    """How many pods a rollback replaces at a time. With 0, the strategy says that."""
    rollback_stops_first: bool = False
    """Whether a rollback stops a pod first even if the strategy does not."""


_Timing = TypeVar("_Timing", RestartTiming, UpdatePace)


def encode(timing: RestartTiming | UpdatePace) -> str:
    """Return the value of the annotation."""
    return json.dumps({name: value for name, value in timing._asdict().items() if value})


def restart_timing(annotations: Mapping[str, str]) -> RestartTiming:
    """Return the timing in a pod's annotations, or the default."""
    return _decode(RestartTiming, annotations.get(RESTART_TIMING, "")) or RestartTiming()


def update_pace(annotations: Mapping[str, str]) -> UpdatePace | None:
    """Return the pace in a Deployment's annotations, if it has one."""
    return _decode(UpdatePace, annotations.get(UPDATE_PACE, ""))


def _decode(kind: type[_Timing], text: str) -> _Timing | None:
    try:
        timing = kind(**json.loads(text)) if text else None
    except (ValueError, TypeError, RecursionError):
        return None
    is_valid = all(isinstance(each, int) and 0 <= each < 2**31 for each in timing or ())
    return timing if is_valid else None
