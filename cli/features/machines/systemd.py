"""Run systemctl and the host's other programs. The functions block, and raise ApiError."""

from __future__ import annotations

import re
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.system.process import subprocesses

START_S = 300
_LOG_LINES = 50


def is_running() -> bool:
    """Return whether systemd is this machine's init system, as sd_booted(3) does."""
    return Path("/run/systemd/system").is_dir()


def run(*command: str) -> str:
    """Run a command that must succeed, and return its standard output."""
    result = subprocesses.run(command)
    if result.returncode:
        reason = (result.stderr.strip() or result.stdout.strip()).rpartition("\n")[2]
        raise ApiError(Reason.INTERNAL, f"`{' '.join(command[:3])}` failed: {reason}")
    return result.stdout


def systemctl(*arguments: str) -> str:
    """Run systemctl, and return its standard output."""
    return run("systemctl", *arguments)


def state(unit: str, name: str = "ActiveState") -> str:
    """Return one property of a unit."""
    return systemctl("show", f"--property={name}", "--value", unit).strip()


def is_enabled(unit: str) -> bool:
    """Return whether a unit starts at boot. Its UnitFileState would not show a deleted link."""
    try:
        return systemctl("is-enabled", unit).strip() == "enabled"
    except ApiError:
        return False


def start(unit: str) -> None:
    """Start a unit unless it runs, and wait for at most START_S until it is ready."""
    try:
        run("timeout", "--foreground", str(START_S), "systemctl", "start", unit)
    except ApiError:
        raise ApiError(Reason.INTERNAL, f"{unit} does not start: {last_error(unit)}") from None


def last_error(unit: str) -> str:
    """Return the latest error that a unit's program printed, or else where to look for one."""
    log = run("journalctl", f"--unit={unit}", "--output=cat", f"--lines={_LOG_LINES}")
    errors = re.findall(r"^(?:[eE]rror: |(?=[\w.]+Error: ))(.+)", log, re.MULTILINE)
    return errors[-1] if errors else f"see `journalctl --unit {unit}`"
