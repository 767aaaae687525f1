"""Test the output of `holdfast up`, and that a closed pipe or unwritable log does not stop it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from holdfast.api.local.podstop import StopProgress
from holdfast.cli.cluster.console import StopReporter
from holdfast.cli.cluster.supervisor import _open_log

PRINTING_PROGRAM = """
import sys
from holdfast.cli.cluster.console import print_line
sys.stdin.read()
print_line("one")
print_line("two")
open(sys.argv[1], "w").write("went on")
"""


def test_up_continues_after_stdout_is_closed(tmp_path: Path) -> None:
    process = subprocess.Popen(
        [sys.executable, "-c", PRINTING_PROGRAM, str(tmp_path / "told")],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    assert process.stdin
    assert process.stdout
    process.stdout.close()
    process.stdin.close()
    assert process.wait(20) == 0
    assert (tmp_path / "told").read_text() == "went on"


def test_output_is_discarded_if_the_log_cannot_be_opened(tmp_path: Path) -> None:
    (tmp_path / "logs").write_text("a file where the folder should be")
    output = _open_log(tmp_path / "logs" / "control.log")
    assert str(Path(f"/proc/self/fd/{output}").readlink()) == os.devnull
    os.close(output)


def test_stop_progress_lists_stopped_and_pending_pods() -> None:
    reporter = StopReporter()
    two_pods, one_pod = [StopProgress(("a/db", "a/web"), 30.0)], [StopProgress(("a/db",), 30.0)]
    assert reporter.lines(two_pods, 0.0) == ["waiting up to 30 s for 2 pod(s) to stop: a/db, a/web"]
    assert reporter.lines(one_pod, 1.0) == ["pod a/web has stopped"]
    assert reporter.lines(one_pod, 2.0) == []
    assert reporter.lines(one_pod, 6.0) == ["waiting up to 24 s for 1 pod(s) to stop: a/db"]
    assert reporter.lines([], 7.0) == ["pod a/db has stopped"]
