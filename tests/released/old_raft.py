"""A program that drives the Raft core through the internal names of release 0.3."""

from holdfast.control.raft import storage_messages
from holdfast.control.raft.confchange import Changer, ConfChangeError, restore
from holdfast.control.raft.core import election, leader, membership, replication
from holdfast.control.raft.core.config import RaftConfig, ReadOnlyOption
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.readonly import ReadQueue
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.messages import (
    ConfChange,
    ConfChangeSingle,
    ConfChangeType,
    ConfState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.quorum import JointConfig, MajorityConfig, VoteResult
from holdfast.control.raft.storage import MemoryStorage
from holdfast.control.raft.tracker import ProgressTracker

storage = MemoryStorage()
storage.apply_snapshot(RaftSnapshot(conf_state=ConfState((1, 2))))
state = Raft(
    RaftConfig(id=1, storage=storage, randomness=lambda _: 0, election_tick=3, heartbeat_tick=1)
)
assert isinstance(state, RaftState) and state.promotable()


def write() -> None:
    snapshot, entries = state.log.unstable.take_write()
    request = storage_messages.storage_append_message(state, state.hard_state, entries, snapshot)
    storage.append(request.entries)
    for response in request.responses:
        state.step(response)


for _ in range(state.randomized_election_timeout):
    election.tick(state)
assert (state.role, state.term, state.vote) == ("candidate", 1, 1)
write()
election.on_vote_response(state, RaftMessage(MessageType.VOTE_RESP, 1, 2, term=1))
assert replication.append_entries(state, [RaftEntry(data=b"x")]) and state.uncommitted_bytes == 1
write()
leader.HANDLERS[MessageType.APP_RESP](state, RaftMessage(MessageType.APP_RESP, 1, 2, 1, index=2))
assert state.committed_in_term() and state.tracker.committed() == state.log.committed == 2
assert state.tracker.progress[2].next == 3 and not state.tracker.progress[2].is_paused()
committed = state.log.take_committed(False)
state.step(storage_messages.storage_apply_response(state, committed))
assert state.log.applied == 2
state.messages.clear()
replication.broadcast_heartbeat(state)
assert [(message.type, message.commit) for message in state.messages] == [("heartbeat", 2)]
conf = membership.apply_conf_change(state, ConfChange(ConfChangeType.ADD_LEARNER_NODE, 3))
assert conf == state.tracker.conf_state() == ConfState((1, 2), (3,))
state.become_follower(5, 2)
assert state.soft_state == (2, "follower") and state.transferee == 0

tracker = ProgressTracker(4)
tracker.install(*restore(Changer(tracker, 7), conf))
both = tuple(ConfChangeSingle(ConfChangeType.ADD_NODE, member) for member in (3, 4))
try:
    Changer(tracker, 7).simple(both)
except ConfChangeError:
    tracker.install(*Changer(tracker, 7).enter_joint(True, both))
voters = tracker.config.voters
assert voters == JointConfig(MajorityConfig([1, 2, 3, 4]), MajorityConfig([1, 2]))
assert voters.vote_result({1: True, 3: True, 4: True}) is VoteResult.PENDING

reads = ReadQueue(ReadOnlyOption.SAFE)
assert reads.add(5, RaftMessage(MessageType.READ_INDEX))
for member in (1, 3, 4, 2):
    assert not reads.confirm(voters)
    reads.acknowledge(member, reads.context())
assert [read.commit for read in reads.confirm(voters)] == [5]
