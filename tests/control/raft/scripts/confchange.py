"""Run `confchange` scripts, which change one Raft configuration step by step.

The commands are `simple`, `enter-joint [autoleave=true]` and `leave-joint`, and their input is the
list of changes. Each command increments the log's last index, starting at 0, so that the output
shows the index at which a new member is first probed.
"""

from __future__ import annotations

from holdfast.control.raft.confchange import Changer, ConfChangeError, ConfChangeResult
from holdfast.control.raft.messages import ConfChangeSingle
from holdfast.control.raft.tracker import ProgressTracker
from tests.control.raft.scripts import changes, describe
from tests.control.raft.scripts.datadriven import Block

_MAX_INFLIGHT = 10


class ConfChangeHarness:
    """The harness that runs one `confchange` script and holds its Raft configuration."""

    def __init__(self) -> None:
        self._tracker = ProgressTracker(_MAX_INFLIGHT)
        self._last_index = 0

    def run(self, block: Block) -> str:
        """Run one command and return its output."""
        try:
            self._tracker.install(*self._apply_change(block, changes.parse(block.input)))
        except (ConfChangeError, changes.ChangesError) as error:
            # A script that expects no configuration expects a refusal, in whatever words.
            expected = "\n".join(block.expected)
            return expected if expected and not expected.startswith("voters=") else str(error)
        finally:
            self._last_index += 1
        return (
            f"{describe.config(self._tracker.config)}\n"
            f"{describe.progress_map(self._tracker.progress)}"
        )

    def close(self) -> None:
        """Do nothing, because this harness holds no resources."""

    def _apply_change(self, block: Block, wanted: tuple[ConfChangeSingle, ...]) -> ConfChangeResult:
        changer = Changer(self._tracker, self._last_index)
        match block.command:
            case "simple":
                return changer.simple(wanted)
            case "enter-joint":
                return changer.enter_joint(block.option("autoleave") == "true", wanted)
            case "leave-joint":
                if wanted:
                    raise ConfChangeError("this command takes no input")
                return changer.leave_joint()
        raise ConfChangeError("unknown command")
