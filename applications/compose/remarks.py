"""What the files of a project say, and its model no longer shows.

The model equals Docker Compose's, in which a command that was cut short or a variable that was not
set has left no trace. The loader records those, and a release is refused if they would do harm.
Commands that only read a project, such as `logs` and `down`, are not affected.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from holdfast.applications.compose.known_values import ValueLedger


@dataclass(slots=True)
class LoadRemarks:
    """The loader's remarks about one project. They may contain values, so never print them all."""

    cut_commands: list[tuple[str, str]] = field(default_factory=list)
    """The service and the key of each command that ends at a shell operator."""
    escaped_values: list[tuple[str, str]] = field(default_factory=list)
    """The env file and the name of each variable that seems to be escaped for a shell."""
    incomplete_entries: dict[str, str] = field(default_factory=dict)
    """The variable that was not set, by the NAME=VALUE of `environment` that refers to it."""
    incomplete_commands: dict[str, str] = field(default_factory=dict)
    """The secret variable that was not set, by the service whose command refers to it."""
    missing_files: dict[str, str] = field(default_factory=dict)
    """An optional env file that does not exist, by the service that names it."""
    values: ValueLedger = field(default_factory=ValueLedger)
    """Which values were used, and where they came from."""
    inherited: dict[str, list[str]] = field(default_factory=dict)
    """The variables that each service gets from env files or from the shell."""
    takes_stored: set[str] = field(default_factory=set)
    """The services for one of whose env files the stored variables stand in."""
    home_paths: dict[str, str] = field(default_factory=dict)
    """The paths that were written with `~`, in that form, by their absolute one."""
    relative_paths: set[str] = field(default_factory=set)
    """The absolute form of each path that was written relative to a file of the project."""
    writable_mounts: set[tuple[str, str]] = field(default_factory=set)
    """The service and the target of each mount that says `rw` or `read_only: false`."""
