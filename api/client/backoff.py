"""Exponential backoff with a limit and jitter.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import dataclasses

from holdfast.system.process.backoff import next_backoff_s


@dataclasses.dataclass(slots=True)
class JitteredBackoff:
    """The delays between the retries of one operation, such as reconnecting a watch.

    The step starts at `first_s` and doubles with each retry, up to `max_s`. Each delay is between
    half the step and the whole step, so that clients that were disconnected together do not
    reconnect together.
    """

    first_s: float = 0.05
    max_s: float = 5.0
    _step_s: float = 0.0

    def next_s(self, chance: float) -> float:
        """Double the step and return the next delay in seconds.

        `chance` is a random number in [0, 1), which provides the jitter.
        """
        self._step_s = next_backoff_s(self._step_s, self.first_s, self.max_s)
        return self._step_s * (0.5 + chance / 2)

    def reset(self) -> None:
        """Start again from the first step, after a success."""
        self._step_s = 0.0
