"""Check Raft's safety properties (Raft paper, figure 3) under random faults.

When the faults stop, the group must also make progress. The exception is a "stranded" group, in
which a removed voter has a newer log than every remaining voter, so that no leader can be elected.
"""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from tests.control.raft.core.chaos import Chaos

STEPS = 800
SETTLE_TICKS = 200  # Allows for many split votes and campaigns by nodes with short logs.


@settings(max_examples=6, deadline=None)
@given(st.integers(0, 2**32))
def test_safety_always_and_progress_once_faults_end(seed: int) -> None:
    chaos = Chaos(seed)
    for _ in range(STEPS):
        chaos.step()
    chaos.check_logs()
    chaos.settle(SETTLE_TICKS)
    if chaos.leader() is None and chaos.stranded():
        return
    # The first entry may complete a joint configuration that removes the leader.
    for _ in range(2):
        leader = chaos.leader()
        assert leader is not None, "no leader was elected"
        data = chaos.propose(leader)
        chaos.settle(SETTLE_TICKS)
        if chaos.leader() is None and chaos.stranded():
            return
    chaos.check_logs()
    leader = chaos.leader()
    assert leader is not None, "no leader was elected"
    assert data in [entry.data for entry in chaos.committed.values()], "the proposal was lost"
    conf = leader.node.state.conf
    assert not (conf.voters_outgoing and conf.auto_leave), "a joint configuration remains"
    applied = {leader.node.log.applied}
    applied |= {chaos.members[member].node.log.applied for member in conf.voters}
    assert len(applied) == 1, f"the voters' applied indexes differ: {sorted(applied)}"
