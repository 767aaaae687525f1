"""Test that the example in docs/reference/python.md runs and prints what the page shows.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py).
"""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from tests.support.hollow_cluster import HollowCluster

PAGE = Path(__file__).parents[2] / "docs/reference/python.md"


def test_the_example_prints_what_the_page_shows(local_cluster: HollowCluster) -> None:
    program, output = re.findall(r"```(?:python|text)\n(.*?)```", PAGE.read_text(), re.DOTALL)
    command = [sys.executable, "-W", "error::DeprecationWarning:__main__", "-c", program]
    result = subprocess.run(command, env=local_cluster.environment, capture_output=True, text=True)
    assert (result.returncode, result.stdout) == (0, output), result.stderr
