"""Run the container isolation scenarios on a real node.

A scenario is an integration test that uses real containers. `run_scenarios` runs the named
scenarios of a module in a new network namespace with its own containerd.
"""

from __future__ import annotations

import pytest

from tests.integration.node.isolation import SCENARIOS
from tests.support.node_scenarios import run_scenarios

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def test_isolation() -> None:
    run_scenarios("tests.integration.node.isolation", sorted(SCENARIOS))
