"""A file is replaced whole or not at all, stays private, and leaves nothing behind."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest

from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "file").write_bytes(b"old")
    return tmp_path / "file"


def contents(directory: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in directory.iterdir()}


@pytest.mark.parametrize("durability", Durability)
def test_the_new_content_appears_when_the_block_ends(path: Path, durability: Durability) -> None:
    with atomic_files.replacing(path, durability, modified_ns=7 * 10**9) as file:
        file.write(b"new")
        assert path.read_bytes() == b"old"
    assert contents(path.parent) == {"file": b"new"}
    assert path.stat().st_mtime == 7


def test_an_error_keeps_the_old_content(path: Path) -> None:
    with pytest.raises(KeyboardInterrupt), atomic_files.replacing(path, Durability.NONE) as file:
        file.write(b"new")
        raise KeyboardInterrupt
    assert contents(path.parent) == {"file": b"old"}


def test_a_secret_does_not_get_into_the_file_that_a_killed_process_left(path: Path) -> None:
    leftover = path.with_name(".file.new")
    leftover.touch(0o644)
    with leftover.open("rb") as reader:
        with atomic_files.replacing(path, Durability.NONE) as file:
            assert stat.S_IMODE(leftover.stat().st_mode) == 0o600
            file.write(b"secret")
        assert reader.read() == b""
    assert contents(path.parent) == {"file": b"secret"}


def test_the_ordinary_mode_is_that_of_any_new_file(path: Path) -> None:
    mode = path.stat().st_mode
    atomic_files.write(path, b"new", Durability.NONE, atomic_files.ORDINARY_MODE)
    assert path.stat().st_mode == mode


def test_an_exclusive_write_only_creates(path: Path) -> None:
    with (
        pytest.raises(FileExistsError),
        atomic_files.replacing(path, Durability.NONE, exclusive=True),
    ):
        pass
    with atomic_files.replacing(path.with_name("other"), Durability.NONE, exclusive=True) as file:
        file.write(b"new")
    assert contents(path.parent) == {"file": b"old", "other": b"new"}
