"""Run the programs that build the package, and report progress."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from bundle import BundleError


def run(*command: str | Path) -> str:
    """Run a command and return its output. Raises BundleError."""
    result = subprocess.run(command, capture_output=True, text=True)
    if result.returncode:
        raise BundleError(f"{command[0]} failed: {(result.stderr or result.stdout).strip()}")
    return result.stdout


def say(text: str) -> None:
    """Report a slow step on standard error."""
    sys.stderr.write(f"package: {text}\n")
