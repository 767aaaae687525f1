"""Look up a tier, which is one of the kinds of seeded simulation, by name.

"core" simulates only the Raft core and the store's state machine, and "mixed" does so with the
cores of two releases. "whole" simulates complete control nodes, "nodes" simulates workloads on
failing nodes, and "federation" simulates Placements in partitioned clusters. "rewinds" restores
control nodes from old disks. Imports are lazy because "core" needs no asyncio.
"""

from __future__ import annotations

from functools import partial

from tests.sim.campaign import Tier


def tier_named(name: str) -> Tier:
    """Return the tier "core", "mixed", "whole", "nodes", "federation" or "rewinds".

    MUST_HAPPEN lists the events that a campaign of at least `full_from` seeds must produce.
    """
    if name == "core":
        from tests.sim.core.events import MUST_HAPPEN
        from tests.sim.core.run import run

        return Tier("core", run, MUST_HAPPEN, process_per_seed=False, full_from=1_000)
    if name == "mixed":
        from tests.sim.core.events import MUST_HAPPEN_IF_MIXED
        from tests.sim.core.run import run

        run_mixed = partial(run, is_mixed=True)
        return Tier(name, run_mixed, MUST_HAPPEN_IF_MIXED, process_per_seed=False, full_from=200)
    if name == "whole":
        from tests.sim.whole.events import MUST_HAPPEN as WHOLE_MUST_HAPPEN
        from tests.sim.whole.run import run as run_whole

        return Tier("whole", run_whole, WHOLE_MUST_HAPPEN, process_per_seed=True, full_from=150)
    if name == "nodes":
        from tests.sim.nodes.run import MUST_HAPPEN as NODES_MUST_HAPPEN
        from tests.sim.nodes.run import run as run_nodes

        return Tier("nodes", run_nodes, NODES_MUST_HAPPEN, process_per_seed=False, full_from=50)
    if name == "federation":
        from tests.sim.federation import run as federation

        return Tier(
            name, federation.run, federation.MUST_HAPPEN, process_per_seed=False, full_from=20
        )
    if name == "rewinds":
        from tests.sim.rewinds import run as rewinds

        return Tier(name, rewinds.run, rewinds.MUST_HAPPEN, process_per_seed=True, full_from=40)
    raise ValueError(f"unknown tier {name}")
