"""The released commits, which the compatibility and upgrade tests read from the Git history."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
RELEASES = ("a09a1d2", "9b8cb40", "5b574466", "5717ef38", "ae7da7db", "49499a5d", "bbd23dd58")
"""The oldest first. Add each new release."""


def require(commit: str) -> None:
    """Skip the test if the clone lacks a commit."""
    git = ["git", "-C", str(ROOT), "cat-file", "-e", f"{commit}^{{commit}}"]
    if subprocess.run(git, capture_output=True).returncode:
        pytest.skip(f"this clone lacks the released commit {commit}: git fetch --unshallow")


def archive(commit: str) -> bytes:
    """Return a commit's files, without its tests and documentation, as a tar archive."""
    git = ["git", "-C", str(ROOT), "archive", commit, ":!tests", ":!docs"]
    return subprocess.run(git, capture_output=True, check=True).stdout
