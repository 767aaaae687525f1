"""A new volume is filled once and completely, and one with data is left alone."""

from __future__ import annotations

import itertools
import os
import shutil
import threading
from pathlib import Path

import pytest

from holdfast.node.agent import volume_filler
from holdfast.node.volumedata import fills, inodes, tree_copies
from holdfast.node.volumedata.tree_copies import TreeCopier

OWNER = (1234, 56) if os.geteuid() == 0 else (os.geteuid(), os.getegid())


@pytest.fixture
def source(tmp_path: Path) -> Path:
    source = tmp_path / "image/data"
    (source / "folder").mkdir(parents=True)
    (source / "folder/program").write_text("program")
    (source / "page").write_text("page")
    (source / "twin").hardlink_to(source / "folder/program")
    (source / "link").symlink_to(tmp_path / "outside")
    os.mkfifo(source / "pipe")
    for path in (source, *source.rglob("*")):
        os.lchown(path, *OWNER)
    (source / "folder/program").chmod(0o4750)
    source.chmod(0o2750)
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/secret").write_text("secret")
    return source


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    (tmp_path / "volume").mkdir()
    return tmp_path / "volume"


@pytest.fixture(autouse=True)
def _no_flushes(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)


def contents(root: Path) -> dict[Path, object]:
    found: dict[Path, object] = {}
    for path in (root, *root.rglob("*")):
        status = path.lstat()
        data = path.readlink() if path.is_symlink() else path.is_file() and path.read_text()
        links = 0 if path.is_dir() else status.st_nlink
        found[path.relative_to(root)] = status.st_mode, status.st_uid, status.st_gid, links, data
    return found


def fill(source: Path, volume: Path, copier: TreeCopier | None = None) -> None:
    with inodes.opened(volume) as handle:
        volume_filler._fill(copier or TreeCopier(), source.parent, f"/{source.name}", handle)


def seed(source: Path, volume: Path, owner: tuple[int, int] | None = None) -> None:
    with inodes.opened(volume) as handle:
        volume_filler._seed(TreeCopier(), source.parent, handle, owner)


def crashes(work, volume: Path, tmp_path: Path, monkeypatch) -> list[Path]:
    """Return a copy of the volume from before each of the changes that `work` makes."""
    states: list[Path] = []
    numbers, copying = itertools.count(), threading.Lock()

    def recording(function):
        def record(*arguments, **options):
            if copying.acquire(blocking=False):
                states.append(tmp_path / f"state-{next(numbers)}")
                states[-1].mkdir()
                with inodes.opened(volume) as old, inodes.opened(states[-1]) as new:
                    TreeCopier().copy(old, new, "volume")
                shutil.rmtree(states[-1] / "links")
                copying.release()
            return function(*arguments, **options)

        return record

    with monkeypatch.context() as patch:
        patch.setattr(tree_copies, "FSYNCS_MAX", 1000)
        patch.setattr(tree_copies, "rename_new", recording(tree_copies.rename_new))
        for name in ("mkdir", "rename", "chown", "chmod", "unlink", "rmdir"):
            patch.setattr(os, name, recording(getattr(os, name)))
        work()
    return [state / "volume" for state in states]


def test_an_empty_volume_gets_the_files_owner_and_mode(source, volume):
    fill(source, volume)
    assert contents(volume) == contents(source)
    assert (volume / "page").stat().st_mtime_ns == (source / "page").stat().st_mtime_ns


def test_a_volume_with_data_is_not_touched(source, volume):
    (volume / ".hidden").touch()
    before = contents(volume), volume.stat().st_ctime_ns
    fill(source, volume)
    assert (contents(volume), volume.stat().st_ctime_ns) == before


def test_a_late_pod_does_not_fill_again(source, volume):
    """It has seen the volume empty, and gets the lock after another pod's program has started."""
    (volume / "mine").touch()
    before = contents(volume)
    with inodes.opened(source) as files, inodes.opened(volume) as handle:
        fills.fill(TreeCopier(), files, handle)
    assert contents(volume) == before


def test_a_fill_is_completed_after_a_crash_at_any_step(source, volume, tmp_path, monkeypatch):
    states = crashes(lambda: fill(source, volume), volume, tmp_path, monkeypatch)
    assert len(states) > 20
    for state in states:
        fill(source, state)
        assert contents(state) == contents(source), state


def test_a_seed_is_completed_after_a_crash_at_any_step(source, volume, tmp_path, monkeypatch):
    source = source.rename(source.with_name("files"))
    for state in crashes(lambda: seed(source, volume), volume, tmp_path, monkeypatch):
        seed(source, state)
        assert [path.name for path in state.iterdir()] == ["files"]
        assert contents(state / "files") == contents(source), state


def test_a_second_pod_waits_and_a_stopped_one_leaves_nothing(source, volume):
    class Overtaken(TreeCopier):
        def copy(self, *arguments):
            with pytest.raises(fills.VolumeBusyError):
                fill(source, volume)
            self.stop.set()
            super().copy(*arguments)

    with pytest.raises(OSError, match="canceled"):
        fill(source, volume, Overtaken())
    assert not [*volume.iterdir()]


def test_what_another_pod_writes_meanwhile_stays_and_leads_nowhere(source, volume, tmp_path):
    class Disturbed(TreeCopier):
        def copy(self, *arguments):
            (volume / "page").write_text("mine")
            (volume / "folder").symlink_to(tmp_path / "outside")
            super().copy(*arguments)

    outside = contents(tmp_path / "outside")
    fill(source, volume, Disturbed())
    assert (volume / "page").read_text() == "mine"
    assert contents(tmp_path / "outside") == outside


@pytest.mark.parametrize("target", ["/data", "../../../data", "data"])
def test_a_link_of_the_image_is_followed_within_the_image(source, volume, target):
    source.with_name("mount").symlink_to(target)
    fill(source.with_name("mount"), volume)
    assert contents(volume) == contents(source)


@pytest.mark.parametrize("target", ["{}/outside", "../outside", "mount", "data/page"])
def test_a_link_to_no_directory_of_the_image_fills_nothing(source, volume, tmp_path, target):
    source.with_name("mount").symlink_to(target.format(tmp_path))
    before = contents(volume)
    fill(source.with_name("mount"), volume)
    assert contents(volume) == before


@pytest.mark.parametrize("is_shared", [False, True])
def test_what_a_script_has_left_unfinished_is_replaced(source, volume, is_shared):
    (volume / "folder").mkdir()
    (volume / "folder/program").write_text("pro")
    if is_shared:
        (volume / fills.MARKER / "1").mkdir(parents=True)
        with pytest.raises(fills.VolumeBusyError) as busy:
            fill(source, volume)
        assert busy.value.script_progress == 1
        with inodes.opened(volume) as handle:
            fills.abandon_script(handle)
    else:
        (volume / fills.MARKER).touch()
        (volume / fills.MARKER).chmod(0o644)
    fill(source, volume)
    assert contents(volume) == contents(source)


def test_an_id_outside_the_pod_s_user_namespace_is_refused(volume):
    with inodes.opened(volume) as handle, pytest.raises(OSError, match="has no ID 65536"):
        TreeCopier(has_own_users=True).set_owner(handle, 0, 65536)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_only_the_seed_s_files_go_to_the_first_writer(source, volume, tmp_path):
    source = source.rename(source.with_name("files"))
    seed(source, volume)
    (volume / "files/page").unlink()
    (volume / "files/mine").touch()
    shutil.rmtree(volume / "files/folder")
    (volume / "files/folder").symlink_to(tmp_path / "outside")
    (tmp_path / "outside/program").touch()
    seed(source, volume, (7, 8))
    seed(source, volume, (9, 9))
    owners = {path.name: path.lstat().st_uid for path in (volume / "files").iterdir()}
    assert owners == {"mine": 0, "folder": 7, "twin": 7, "link": 7, "pipe": 7}
    assert (tmp_path / "outside/program").stat().st_uid == 0


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
@pytest.mark.parametrize(("files", "old", "new"), [([], 0, 7), (["a"], 0, 0), ([], 5, 5)])
def test_only_a_new_volume_gets_an_owner(volume, files, old, new):
    for name in files:
        (volume / name).touch()
    os.chown(volume, old, 0)
    with inodes.opened(volume) as handle:
        fills.give_if_new(TreeCopier(), handle, 7, 8)
    assert volume.stat().st_uid == new
