"""Test the sentences that explain why restic failed."""

from __future__ import annotations

import signal

from holdfast.api.features.backups.restic import failures


def test_a_killed_restic_is_named_whatever_it_printed_before() -> None:
    lines = ["Load(<data/1a2b>, 0, 0) returned error, retrying after 552ms: connection refused"]
    error = failures.explain("/vault", lines, -signal.SIGKILL)
    assert error.message.startswith("restic was killed while using the repository /vault")
    assert failures.explain("/vault", lines).cause is failures.ResticCause.UNREACHABLE
