"""Checks the claims that are being filled from backups.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass

from holdfast.cli.checks.results import CheckResult, failure, ok

NAMED_MAX = 5


@dataclass(frozen=True, slots=True)
class RestoresFact:
    """The claims that do not have their data yet."""

    incomplete: int
    failures: tuple[tuple[str, str, str], ...]
    """The namespace, name and error of those whose last attempt failed."""


def check_restores(fact: RestoresFact) -> list[CheckResult]:
    """Check that no restore of a claim is failing."""
    results = [
        failure(
            f"claim {namespace}/{name} cannot be restored: {error}",
            f"`holdfast why pvc/{name} -n {namespace}`",
        )
        for namespace, name, error in fact.failures[:NAMED_MAX]
    ]
    return results or [ok(f"{fact.incomplete} in progress" if fact.incomplete else "none pending")]
