"""Run the eviction and huge page scenarios on a real node.

A scenario is an integration test that uses real containers. `run_scenarios` runs the named
scenarios of a module in a new network namespace with its own containerd.
"""

from __future__ import annotations

import pytest

from tests.integration.node import pressure
from tests.support.node_scenarios import run_scenarios

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def test_scenarios() -> None:
    run_scenarios("tests.integration.node.pressure", sorted(pressure.SCENARIOS))
