"""The options of one apply.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.cli.apply.applyset import ApplySet
    from holdfast.cli.output.printer import OutputFormat

TIMEOUT_S = 300.0


@dataclass(frozen=True, slots=True)
class ApplyOptions:
    """How to apply a set of manifests."""

    server_side: bool = False
    force_conflicts: bool = False
    dry_run: str = "none"
    """The value of --dry-run. Nothing is waited for in a dry run."""
    output: OutputFormat | None = None
    """The value of -o. None prints one line for each object."""
    wait: bool = False
    atomic: bool = False
    """Whether a failure takes the whole change back. It implies `wait`."""
    timeout_s: float | None = TIMEOUT_S
    """The limit of the wait, or None for none. Taking a change back gets the same time again."""
    applyset: ApplySet | None = None
    """The set that the objects become members of."""
    prune: bool = False
    """Whether to delete the other members of `applyset`, or else what `selector` matches."""
    selector: str = ""
    prune_data: bool = False
    """Whether `prune` also deletes objects that hold data."""

    @property
    def prints_lines(self) -> bool:
        """Whether standard output gets result lines, rather than objects."""
        return self.output is None or self.output.table

    @property
    def waits(self) -> bool:
        """Whether the apply waits until the objects are ready."""
        return (self.wait or self.atomic) and self.dry_run == "none"
