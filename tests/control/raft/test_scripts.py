"""Run the Raft scripts of etcd-io/raft and of this repository on each storage backend.

A script is a data-driven test: a series of commands, each followed by `----` and its expected
output.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.control.raft.scripts.interaction.logs import KINDS
from tests.control.raft.scripts.runs import collect, kind, run

OWN_SCRIPTS = Path(__file__).parent / "data"
"""The folder of this repository's scripts."""
UPSTREAM_SCRIPTS = os.environ.get("HOLDFAST_RAFT_SCRIPTS", "")
"""The folder of etcd-io/raft's scripts, in subfolders `interaction`, `quorum` and `confchange`."""


def _cases(folder: Path | str) -> list[object]:
    """Return a test case for each script in `folder`.

    An interaction script, which simulates a whole Raft group, gets one case for each storage
    backend in `KINDS`.
    """
    if not folder:
        reason = "set HOLDFAST_RAFT_SCRIPTS to a folder with the test scripts of etcd-io/raft"
        return [pytest.param(None, "memory", marks=pytest.mark.skip(reason=reason))]
    return [
        pytest.param(path, storage, id=f"{path.relative_to(folder)}-{storage}")
        for path in collect([Path(folder)])
        for storage in (sorted(KINDS) if kind(path) == "interaction" else ["memory"])
    ]


@pytest.mark.parametrize(("path", "storage"), _cases(UPSTREAM_SCRIPTS))
def test_published_script(path: Path, storage: str) -> None:
    outcome = run(path, storage)
    assert not outcome.problem, outcome.problem


@pytest.mark.parametrize(("path", "storage"), _cases(OWN_SCRIPTS))
def test_own_script(path: Path, storage: str) -> None:
    outcome = run(path, storage)
    assert not outcome.problem, outcome.problem


@pytest.mark.parametrize(("path", "_storage"), [*_cases(UPSTREAM_SCRIPTS), *_cases(OWN_SCRIPTS)])
def test_rewriting_a_script_is_idempotent(path: Path, _storage: str, tmp_path: Path) -> None:
    folder = tmp_path / kind(path)
    folder.mkdir()
    copy = folder / path.name
    rewritten = run(path).rewritten
    assert rewritten is not None
    copy.write_text(rewritten)
    rerun = run(copy)
    assert not rerun.problem
    assert rerun.rewritten == rewritten
