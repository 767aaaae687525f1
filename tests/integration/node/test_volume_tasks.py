"""A node's backups and restores, with a real restic, real mounts and the cgroup freezer."""

import asyncio
import contextlib
import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import structlog.testing

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.rpc.v1 import volume_tasks_pb2 as tasks
from holdfast.node.features.backups import restore
from holdfast.node.volumedata import capture, pause
from holdfast.node.volumedata.mirror import DirectoryMirror
from holdfast.system.process.concurrency import shield
from tests.integration.node.volume_nodes import (
    MOUNTED,
    SOURCE,
    access_to,
    empty_repository,
    node,
)
from tests.machines.light.disks import small_disk
from tests.node.volumedata import sample_tree
from tests.support.async_waiting import until

__all__ = ["empty_repository", "node"]

pytestmark = pytest.mark.integration

MAPPING_WRITER = """
import itertools, mmap, sys, time
files = [open(name, "r+b") for name in sys.argv[1:]]
maps = [mmap.mmap(file.fileno(), 0) for file in files]
for number in itertools.count():
    for mapped in maps:
        mapped[-12:] = b"%012d" % number
    time.sleep(0.001)
"""


async def test_a_volume_comes_back_with_its_owners_modes_and_links(node, tmp_path):
    (tmp_path / "host-file").write_text("of the host")
    (node.source / "sub dir").mkdir()
    (node.source / "sub dir" / "-file\n").write_bytes(os.urandom(1 << 20))
    (node.source / "link").symlink_to(tmp_path / "host-file")
    os.chown(node.source / "sub dir", 70, 71)
    os.chown(node.source, 999, 998)
    node.source.chmod(0o2750)
    first = await node.back_up(parent="0" * 64)
    assert first.point_in_time
    assert (first.files, first.bytes, len(first.snapshot)) == (1, 1 << 20, 64)
    (node.source / "new").write_text("new")
    second = await node.back_up(parent=first.snapshot)
    assert second.added_bytes < 10_000

    await node.restore(first.snapshot)
    status = node.target.stat()
    assert (status.st_uid, status.st_gid, status.st_mode & 0o7777) == (999, 998, 0o2750)
    assert (node.target / "sub dir").stat().st_uid == 70
    assert (node.target / "link").readlink() == tmp_path / "host-file"
    name = "sub dir/-file\n"
    assert (node.target / name).read_bytes() == (node.source / name).read_bytes()

    await node.restore(second.snapshot)
    assert not (node.target / "new").exists()
    await node.restore(second.snapshot, replace=True)
    assert (node.target / "new").read_text() == "new"


async def test_an_empty_volume_is_saved_but_a_missing_one_is_not(node):
    await node.restore((await node.back_up()).snapshot)
    assert list(node.target.iterdir()) == []
    node.source.rmdir()
    with pytest.raises(ApiError, match='claim "db" has no data: node node-1 has no directory'):
        await node.back_up()


async def test_a_busy_volume_is_saved_as_of_one_moment_and_not_uploaded_in_the_pause(node):
    (node.source / "cold").mkdir()
    sample_tree.write(node.source / "cold")
    written, cgroups = sample_tree.describe(node.source / "cold"), node.context.cgroups
    with node.writing_pod():
        await node.wait_for_writes()
        saving = asyncio.create_task(node.back_up(max_pause_s=120))
        has_seen_restic = False
        while not saving.done():
            await asyncio.sleep(0.005)
            runs_restic = any(node.context.work_dir.glob("run-*/run-*"))
            has_seen_restic |= runs_restic
            assert not (runs_restic and pause.is_paused(cgroups, "writer"))
        await node.wait_for_writes()
    result = saving.result()
    assert has_seen_restic
    assert (result.point_in_time, result.warning) == (True, "")
    assert result.base_snapshot not in ("", result.snapshot)
    await node.restore(result.snapshot)
    assert int((node.target / "a").read_text()) - int((node.target / "z").read_text()) in (0, 1)
    assert sample_tree.describe(node.target / "cold") == written


async def test_mapped_files_in_two_claims_of_a_pod_are_saved_as_of_one_moment(node):
    other = tasks.VolumeLocation(namespace="shop", claim="log", directory="log")
    node.context.builtin_path("log").mkdir()
    files = node.source / "pages", node.context.builtin_path("log") / "pages"
    for file in files:
        file.write_bytes(bytes(1 << 20) + b"0" * 12)
    request = tasks.VolumeBackup(repository=access_to(node.repository), max_pause_s=120)
    for location in (SOURCE, other):
        request.volumes.add(location=location)
    with node.writing_pod(MAPPING_WRITER, *files):
        await until(lambda: int(files[1].read_bytes()[-12:]), most_s=60)
        results = (await node.run(backup=request)).backups
    restic, numbers = Restic(request.repository, node.context.work_dir), []
    for result in results:
        assert result.point_in_time
        chunks = [chunk async for chunk in restic.dump(result.snapshot, "/data/pages")]
        numbers.append(int(b"".join(chunks)[-12:]))
    assert numbers[0] - numbers[1] in (0, 1)


async def test_without_room_for_a_stage_the_changes_are_saved_in_the_pause(node):
    node.context.untouched_disk_bytes = lambda capacity: capacity
    with node.writing_pod(), structlog.testing.capture_logs() as logged:
        await node.wait_for_writes()
        result = await node.back_up(max_pause_s=120)
    assert result.point_in_time
    assert [line["why"] for line in logged] == ["No space left on device"]
    await node.restore(result.snapshot)
    assert int((node.target / "a").read_text()) - int((node.target / "z").read_text()) in (0, 1)


async def test_a_busy_volume_that_may_not_be_paused_is_saved_with_a_warning(node):
    with node.writing_pod():
        await node.wait_for_writes()
        result = await node.back_up(max_pause_s=0)
    assert result.snapshot and not result.point_in_time
    assert result.warning == "files changed while they were read, and maxPauseSeconds is 0"


async def test_a_writer_that_the_node_cannot_pause_is_noticed(node):
    node.context.work_dir.mkdir()
    node.target.mkdir()
    file = node.source / "rows"
    file.write_text("first")
    mirror = DirectoryMirror(node.source, node.target, lambda _bytes: file.write_text("again"))
    result = await capture.capture(node.context, [SOURCE], [mirror], 120)
    assert result.problem == "even while this node's pods are paused"


async def test_a_pod_that_only_reads_is_not_paused(node):
    node.context.work_dir.mkdir()
    with node.writing_pod(read_only=True):
        async with pause.paused(node.context, [SOURCE], 60):
            assert not pause.is_paused(node.context.cgroups, "writer")


async def test_the_files_that_restic_has_read_again_are_known(node):
    for name in ("same", "edited", "removed"):
        (node.source / name).write_text(name)
    first = await node.back_up()
    (node.source / "removed").rename(node.source / "new\n")
    (node.source / "edited").write_text("again")
    second = await node.back_up(parent=first.snapshot)
    restic = Restic(access_to(node.repository), node.context.work_dir)
    assert await restic.written_paths(first.snapshot, second.snapshot) == ["edited", "new\n"]


async def test_pods_resume_when_the_pause_is_over_its_limit(node):
    node.context.work_dir.mkdir()
    with node.writing_pod():
        with pytest.raises(TimeoutError):
            async with pause.paused(node.context, [SOURCE], 0.2):
                await asyncio.Event().wait()
        await node.wait_for_writes()


async def test_pods_resume_when_the_agent_is_killed_during_a_pause(node):
    node.context.work_dir.mkdir()

    async def pause_and_die():
        async with pause.paused(node.context, [SOURCE], 600):
            os._exit(0)

    with node.writing_pod():
        await node.wait_for_writes()
        if (pid := os.fork()) == 0:
            try:
                asyncio.events._set_running_loop(None)
                asyncio.SelectorEventLoop().run_until_complete(pause_and_die())
            finally:
                os._exit(1)
        assert (await asyncio.to_thread(os.waitpid, pid, 0))[1] == 0
        await node.wait_for_writes()


async def test_a_mounted_volume_is_filled_once_and_never_overwritten(node, tmp_path):
    (node.source / "rows").write_text("saved")
    snapshot = (await node.back_up()).snapshot
    disk = tmp_path / "disk"
    (disk / "lost+found").mkdir(parents=True)
    link = node.context.data / "pods/other/volumes/persistentVolumeClaim/disk"
    link.parent.mkdir(parents=True)
    link.symlink_to(disk)
    (disk / "half").write_text("of someone else")
    with pytest.raises(ApiError, match="already has files") as refusal:
        await node.restore(snapshot, MOUNTED)
    assert refusal.value.reason is Reason.ALREADY_EXISTS

    (disk / restore.MARKER).touch()  # As an interrupted attempt leaves it.
    await node.restore(snapshot, MOUNTED, task_id="fill")
    assert sorted(path.name for path in disk.iterdir()) == ["lost+found", "rows"]
    (disk / "rows").write_text("newer")
    await node.run("fill", cancel=True)  # The agent forgets the task, as after a restart.
    await node.restore(snapshot, MOUNTED, task_id="fill")
    assert (disk / "rows").read_text() == "newer"


async def test_a_task_outlives_its_stream_and_runs_once(node):
    (node.source / "rows").write_text("saved")
    snapshot, starts = (await node.back_up()).snapshot, []
    node.context.expect_volumes = lambda: starts.append("restore")
    following = asyncio.create_task(node.restore(snapshot, task_id="fill"))
    await until(lambda: starts)
    following.cancel()
    await asyncio.gather(following, return_exceptions=True)
    for _ in range(2):
        await node.restore(snapshot, task_id="fill")
    assert (node.target / "rows").read_text() == "saved"
    assert starts == ["restore"]


async def test_a_backup_that_loses_its_stream_starts_again_and_saves_one_snapshot(node):
    following = asyncio.create_task(node.back_up(task_id="nightly"))
    await until(lambda: node.context.repository_links)
    following.cancel()
    await asyncio.gather(following, return_exceptions=True)
    result = await node.back_up(task_id="nightly")
    snapshots = await Restic(access_to(node.repository), node.context.work_dir).snapshots()
    assert [snapshot.id for snapshot in snapshots] == [result.snapshot]


async def test_a_damaged_backup_leaves_no_directory(node):
    (node.source / "rows").write_bytes(os.urandom(1 << 20))
    snapshot = (await node.back_up()).snapshot
    pack = max(node.repository.glob("**/data/*/*"), key=lambda path: path.stat().st_size)
    with pack.open("r+b") as file:
        file.seek(1000)
        file.write(b"damage")
    with pytest.raises(ApiError, match="is damaged"):
        await node.restore(snapshot)
    assert not node.target.exists()


async def test_a_full_repository_and_a_full_node_are_told_apart(node, tmp_path):
    (node.source / "rows").write_bytes(os.urandom(4 << 20))
    snapshot = (await node.back_up()).snapshot
    (node.source / "rows").write_bytes(os.urandom(4 << 20))
    with small_disk(tmp_path / "small", 6) as disk:
        node.repository = shutil.copytree(node.repository, disk / "repository")
        with pytest.raises(ApiError, match=r"^the repository \S+ is full$"):
            await node.back_up()
        link = node.context.data / "pods/other/volumes/persistentVolumeClaim/disk"
        link.parent.mkdir(parents=True)
        link.symlink_to(disk / "volume")
        (disk / "volume").mkdir()
        with pytest.raises(ApiError, match='node node-1 has no room for the data of claim "disk"'):
            await node.restore(snapshot, MOUNTED)


async def let_run(task):
    """Give a task time to make a mistake. No test depends on how far it gets."""
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(shield(task), 0.3)


class SlowPublishing(ThreadPoolExecutor):
    """The loop's threads, on a disk that takes long to flush a staged volume."""

    def __init__(self):
        super().__init__()
        self.is_publishing, self.may_publish = threading.Event(), threading.Event()

    def submit(self, function, /, *arguments):
        def publish_late():
            self.is_publishing.set()
            self.may_publish.wait(60)
            return function(*arguments)

        if "function publish" in repr(function):
            return super().submit(publish_late)
        return super().submit(function, *arguments)


async def test_a_cancelled_restore_does_not_empty_what_it_is_publishing(node):
    (node.source / "file").write_text("data")
    snapshot = (await node.back_up()).snapshot
    asyncio.get_running_loop().set_default_executor(threads := SlowPublishing())
    is_expected = asyncio.Event()
    node.context.expect_volumes = is_expected.set
    restoring = asyncio.create_task(node.restore(snapshot, task_id="late"))
    assert await asyncio.to_thread(threads.is_publishing.wait, 60)
    cancelling = asyncio.create_task(node.run("late", cancel=True))
    await let_run(cancelling)
    is_waiting = not cancelling.done()
    threads.may_publish.set()
    await asyncio.gather(restoring, cancelling, return_exceptions=True)
    assert is_waiting
    assert (node.target / "file").read_text() == "data"
    assert is_expected.is_set()


async def test_a_volume_that_was_unmounted_is_not_saved_as_empty(node):
    mountpoint = node.context.data / "pods/other/volumes/persistentVolumeClaim/disk"
    mountpoint.parent.mkdir(parents=True)
    request = tasks.VolumeBackup(repository=access_to(node.repository))
    request.volumes.add(location=MOUNTED)
    async with contextlib.AsyncExitStack() as other_backups:
        node.context.restic_slots = slots = asyncio.Semaphore(1)
        await other_backups.enter_async_context(slots)
        with small_disk(mountpoint, 1):
            (mountpoint / "file").write_text("data")
            saving = asyncio.create_task(node.run(backup=request))
            await let_run(saving)
    with pytest.raises(ApiError, match="has not mounted it"):
        await saving


async def test_a_volume_is_not_removed_during_a_task_and_gets_none_meanwhile(node):
    node.context.restic_slots = asyncio.Semaphore(0)
    waiting = asyncio.gather(
        node.back_up(task_id="read"), node.restore("0", task_id="fill"), return_exceptions=True
    )
    await until(lambda: len(node.context.repository_links) == 2)
    for directory, task_id in (("source", "read"), ("target", "fill")):
        with pytest.raises(OSError, match="still uses it"), node.executor.removing(directory):
            pass
        await node.run(task_id, cancel=True)
    await waiting
    with node.executor.removing("source"), pytest.raises(ApiError, match="is being removed"):
        await node.back_up()


async def test_a_restore_leaves_the_reserve_of_the_disk(node):
    snapshot = (await node.back_up()).snapshot
    node.context.reserved_disk_bytes = lambda capacity: capacity
    with pytest.raises(ApiError, match="has no room"):
        await node.restore(snapshot)
    assert not node.target.exists()


async def test_a_paused_pod_is_known_so_that_its_probes_do_not_kill_it(node):
    node.context.work_dir.mkdir()
    cgroups = node.context.cgroups
    with node.writing_pod():
        async with pause.paused(node.context, [SOURCE], 60):
            assert pause.is_paused(cgroups, "writer")
            assert not pause.is_paused(cgroups, "other")
        assert not pause.is_paused(cgroups, "writer")
