"""Run the device plugin scenario on a real node.

A scenario is an integration test that uses real containers. `run_scenarios` runs the named
scenarios of a module in a new network namespace with its own containerd. The module `lamps` has
this scenario, and is named after its fake device, `example.com/lamp`.
"""

from __future__ import annotations

import pytest

from tests.integration.node import lamps
from tests.support.node_scenarios import run_scenarios

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def test_scenarios() -> None:
    run_scenarios("tests.integration.node.lamps", sorted(lamps.SCENARIOS))
