"""Run the CSI scenarios with a real driver and real containers.

A scenario is an integration test that uses real containers. `run_scenarios` runs the named
scenarios of a module in a new network namespace with its own containerd.
"""

from __future__ import annotations

import pytest

from tests.integration.drivers import binaries, scenarios
from tests.support.node_scenarios import run_scenarios

pytestmark = [
    pytest.mark.integration,
    pytest.mark.timeout(900),  # the driver is built the first time
    pytest.mark.skipif(binaries.MISSING, reason="go, which builds the driver, is missing"),
]


# "life" kills the agent, which would fail another scenario's container in the middle of its start.
@pytest.mark.parametrize(
    "names", [["life"], sorted(scenarios.SCENARIOS.keys() - {"life"})], ids=" ".join
)
def test_volumes_of_a_driver(names: list[str]) -> None:
    binaries.build()
    run_scenarios("tests.integration.drivers.scenarios", names)
