"""Test which lost files a running program reports, and the notes beside a control node's store."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.features.enrollment.cluster_settings import CONTROL_DIR
from holdfast.api.features.machines.installed_files import find_lost
from holdfast.api.local.recovery_files import DAMAGE_NOTE, PEER_HINTS
from holdfast.control.access.ca import CERTIFICATE
from holdfast.control.cluster import data_files
from holdfast.control.store.engine import CorruptStoreError

IN_UNIT = "0::/system.slice/holdfast-control.service"


def write(path: Path, text: str = "x") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def test_only_an_installed_program_reports_an_emptied_store(tmp_path: Path) -> None:
    write(tmp_path / "opt/holdfast/current")
    for path in find_lost(CONTROL_DIR, IN_UNIT, tmp_path):
        write(tmp_path / path[1:])
    assert find_lost(CONTROL_DIR, IN_UNIT, tmp_path) == []
    write(tmp_path / "var/lib/holdfast/control/store.db", "")
    assert find_lost(CONTROL_DIR, IN_UNIT, tmp_path) == [f"{CONTROL_DIR}/store.db"]
    assert find_lost(CONTROL_DIR, "0::/user.slice", tmp_path) == []


def test_a_corrupt_store_leaves_a_note_and_names_the_cure(tmp_path: Path) -> None:
    write(tmp_path / CERTIFICATE)
    with (
        pytest.raises(CorruptStoreError, match="holdfast repair"),
        data_files.noting_damage(tmp_path),
    ):
        raise CorruptStoreError("store.db is corrupt")
    assert (tmp_path / DAMAGE_NOTE).read_text() == "store.db is corrupt"


def test_hints_leave_out_the_member_itself_and_what_is_no_address(tmp_path: Path) -> None:
    write(tmp_path / PEER_HINTS, "192.0.2.1\r\n192.0.2.2 nonsense 2001:db8::3")
    assert data_files.peer_hints(tmp_path, "192.0.2.1:7") == ["192.0.2.2:7", "[2001:db8::3]:7"]
