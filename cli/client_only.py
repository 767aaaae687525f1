"""What the client-only wheel cannot do, and the sentence that says how to get the rest.

That wheel (see `bundle/client_wheel.py`) has neither the programs of a cluster nor their libraries.
"""

from __future__ import annotations

from pathlib import Path

import holdfast

LEFT_OUT_COMMANDS = frozenset(
    {
        *("up", "down", "init", "join", "leave", "upgrade", "repair", "recover", "store"),
        *("check", "support-bundle", "machine-executor"),
    }
)
"""The commands that install, repair or inspect a cluster's machines."""


def is_client_only() -> bool:
    """Return whether this program was installed from the client-only wheel."""
    return not (Path(holdfast.__file__).parent / "control").exists()


def missing_part_message(subject: str = "this command") -> str:
    """Return the error for something that the client-only wheel cannot do."""
    return (
        f"{subject} needs all of Holdfast, and you have only its client: run it on a machine of the"
        " cluster, or run `pipx install --force .` in a clone of Holdfast"
    )
