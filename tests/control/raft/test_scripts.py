"""Compare the core's quorums and membership changes with the scripts that etcd-io/raft publishes.

A script is a series of blocks: a command with options, input lines, `----` and the expected output.
Only outcomes are compared: an index, the result of a vote, a configuration, or a rejection.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.control.raft.changes import ConfChangeTransition, ConfChangeV2
from holdfast.control.raft.core.membership import ConfChangeError, changed
from holdfast.control.raft.core.quorums import agreed
from holdfast.control.raft.messages import ConfChangeSingle, ConfChangeType, ConfState

FOLDER = os.environ.get("HOLDFAST_RAFT_SCRIPTS", "")
"""The folder of the scripts, with the subfolders `quorum` and `confchange`."""
CHANGES = {
    "v": ConfChangeType.ADD_NODE,
    "l": ConfChangeType.ADD_LEARNER_NODE,
    "r": ConfChangeType.REMOVE_NODE,
    "u": ConfChangeType.UPDATE_NODE,
}


def scripts(kind: str) -> list[object]:
    if not FOLDER:
        reason = "set HOLDFAST_RAFT_SCRIPTS to a folder with the test scripts of etcd-io/raft"
        return [pytest.param(None, marks=pytest.mark.skip(reason=reason))]
    return [pytest.param(path, id=path.name) for path in sorted(Path(FOLDER, kind).glob("*.txt"))]


def blocks(path: Path) -> Iterator[tuple[str, list[str]]]:
    """Yield each command with its input, and the lines of its expected output."""
    text = re.sub(r"(?m)^#.*\n", "", path.read_text())
    for block in re.split(r"\n\n+", text.strip()):
        command, _, expected = block.partition("\n----")
        yield command, expected.strip().splitlines()


def option(command: str, name: str) -> list[str]:
    match = re.search(rf"\b{name}=\((.*?)\)", command)
    return re.findall(r"\w+", match[1]) if match else []


def quorum_outcome(command: str) -> str | None:
    """Return the last line of a command's output, or None if it is about a group without voters."""
    halves = [tuple(map(int, option(command, name))) for name in ("cfg", "cfgj")]
    members = dict.fromkeys(halves[0] + halves[1])
    values = dict(zip(members, option(command, "idx") or option(command, "votes"), strict=True))
    if not members:
        return None
    conf = ConfState(halves[0] or halves[1], voters_outgoing=halves[1])
    if command.startswith("committed"):
        return str(agreed(conf, lambda member: int(values[member].replace("_", "0"))))
    if agreed(conf, lambda member: values[member] == "y"):
        return "VoteWon"
    return "VotePending" if agreed(conf, lambda member: values[member] != "n") else "VoteLost"


@pytest.mark.parametrize("path", scripts("quorum"))
def test_quorum_script(path: Path) -> None:
    for command, expected in blocks(path):
        assert quorum_outcome(command) in (None, expected[-1]), command


def after(conf: ConfState, command: str) -> ConfState:
    words = re.findall(r"\b([vlru])(\d+)\b", command)
    changes = tuple(ConfChangeSingle(CHANGES[kind], int(member)) for kind, member in words)
    if command.startswith("enter-joint"):
        kinds = ConfChangeTransition
        transition = kinds.JOINT_IMPLICIT if "autoleave=true" in command else kinds.JOINT_EXPLICIT
        return changed(conf, ConfChangeV2(transition, changes))
    if command.startswith("leave-joint"):
        return changed(conf, ConfChangeV2())
    # In the log, a change without a joint configuration concerns a single member.
    result = conf
    for change in changes:
        result = changed(result, ConfChangeV2(changes=(change,)))
    if len({*result.voters} ^ {*conf.voters}) > 1:
        raise ConfChangeError
    return result


def described(line: str) -> ConfState:
    outgoing = re.search(r"&&\((.*?)\)", line)
    return ConfState(
        voters=tuple(map(int, option(line, "voters"))),
        learners=tuple(map(int, option(line, "learners"))),
        voters_outgoing=tuple(map(int, outgoing[1].split())) if outgoing else (),
        learners_next=tuple(map(int, option(line, "learners_next"))),
        auto_leave="autoleave" in line,
    )


@pytest.mark.parametrize("path", scripts("confchange"))
def test_membership_script(path: Path) -> None:
    conf = ConfState()
    for command, expected in blocks(path):
        if expected[0].startswith("voters="):
            conf = after(conf, command)
            assert conf == described(expected[0]), command
        else:
            with pytest.raises(ConfChangeError):
                after(conf, command)
