"""Run the scenarios in `tests.integration.node.scenarios` on a real node.

A scenario is an integration test that runs inside the node's network namespace. The scenarios that
stop no process share one node.
"""

from __future__ import annotations

import pytest

from tests.integration.node.scenarios import SCENARIOS
from tests.support.node_scenarios import run_scenarios

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

DISRUPTIVE = (
    "adoption",
    "away",
    "going",
    "leashed,leaving",
    "lost_sandbox_files",
    "lost_state",
    "lost_state_and_agent",
    "network_repair,statics",
)
"""The scenarios that stop the agent or containerd, or that damage the network.

Those of one entry run in turn on one node, so all but the last must leave it working.

- "adoption": a restarted agent adopts its containers.
- "away": containerd is down.
- "going": the host shuts down.
- "leashed": the agent is killed, and a fenced pod stops when the lease expires.
- "leaving": the agent runs with `--cleanup`.
- "lost_sandbox_files": containerd restarts without the files of its CRI plugin.
- "lost_state": containerd restarts without its state directory.
- "lost_state_and_agent": the agent restarts too.
- "network_repair": packet rules and the bridge are removed.
- "statics": static pods start without a control node.
"""
HARMLESS = sorted(SCENARIOS.keys() - ",".join(DISRUPTIVE).split(","))


@pytest.mark.parametrize("names", [HARMLESS, *([entry] for entry in DISRUPTIVE)], ids=" ".join)
def test_scenarios(names: list[str]) -> None:
    run_scenarios("tests.integration.node.scenarios", names)
