"""Test the commands that `holdfast down` runs to clean up a machine."""

import subprocess
import sys
from pathlib import Path


def test_missing_iptables_is_reported_in_one_line(tmp_path: Path) -> None:
    result = subprocess.run(
        [sys.executable, "-m", "holdfast.runtime", "remove-host-ports"],
        env={"PATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 1
    assert result.stderr == "iptables-save was not found: install the iptables package\n"
