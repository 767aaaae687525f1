"""The runtime conformance suite on real containerd, and the tests of the removal of orphans.

Orphans are the shims, task directories and network namespaces that interrupted pod starts leave
behind. `remove_orphans` and `kill_orphans` return how many they removed. The fixture `machine` is a
network namespace with a running containerd, and its `stop` and `start` restart that containerd.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.runtime import containerd, shims
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.images import archive, ctr
from holdfast.runtime.images.builtin import DEMO, PAUSE
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.runtime.leftovers import tasks
from holdfast.runtime.shims import Shim
from tests.runtime.conformance import Lab, RuntimeConformance
from tests.support.waiting import until

pytestmark = pytest.mark.integration


class TestCriRuntime(RuntimeConformance):
    @pytest.fixture
    async def lab(self, machine):
        runtime = CriRuntime(machine.containerd.socket)
        lab = CriLab(runtime, DEMO, machine.directory / "logs", machine)
        yield lab
        for sandbox in await runtime.list_sandboxes():
            await lab.remove(sandbox.id)
        await runtime.close()


class CriLab(Lab):
    """The conformance suite's helpers, adapted to a real containerd."""

    def __init__(self, runtime, image, logs, machine):
        super().__init__(runtime, image, logs)
        self._machine = machine

    def pod(self, name, attempt=0):
        parent = f"{self._machine.cgroup_root}/{name}"
        return super().pod(name, attempt)._replace(cgroup_parent=parent)

    async def provide(self, image):
        packed = self._machine.directory / "provided.tar"
        packed.write_bytes(archive.build(image, [], archive.ImageConfig(["/none"])))
        await containerd.import_image(self._machine.containerd.socket, packed)


async def test_containers_with_tasks_unknown_to_cri_are_removed(machine, tmp_path):
    runtime = CriRuntime(machine.containerd.socket)
    try:
        lab = CriLab(runtime, DEMO, tmp_path, machine)
        sandbox_id = await runtime.run_sandbox(lab.pod("behind"))
        ids = [await lab.container("behind", sandbox_id, name) for name in ("one", "two", "three")]
        for container_id in ids:  # Start them outside CRI, like an abandoned start.
            ctr_argv = ("ctr", "-a", str(machine.containerd.socket), "-n", "k8s.io")
            argv = (*ctr_argv, "tasks", "start", "--detach", "--null-io", container_id)
            await asyncio.to_thread(subprocess.run, argv, check=True)
        await runtime.remove_container(ids[0])
        await runtime.remove_sandbox(sandbox_id)
        assert await runtime.list_containers() == []
    finally:
        await runtime.close()
        # With containerd 2, ctr created separate shims.
        for shim in shims.list_shims(machine.containerd.socket):
            shims.kill(shim)


def leave_shim(directory: Path, socket: Path, name: str = "left") -> Shim:
    """Start a shim like one left by a containerd that was killed before it recorded the sandbox.

    The shim needs a log to open, or it exits by itself.
    """
    bundle, logs = directory / name, directory / "logs" / "default_left_1"
    bundle.mkdir()
    annotations = {"io.kubernetes.cri.sandbox-log-directory": str(logs)}
    (bundle / "config.json").write_text(json.dumps({"annotations": annotations}))
    os.mkfifo(bundle / "log")
    flags = ("-namespace", "k8s.io", "-address", str(socket), "-id", name, "start")
    variables = {**os.environ, "TTRPC_ADDRESS": f"{socket}.ttrpc"}
    subprocess.run(
        [shims.PROGRAM, *flags], cwd=bundle, check=True, env=variables, stdout=subprocess.DEVNULL
    )
    (orphan,) = [shim for shim in shims.list_shims(socket) if shim.id == name]
    fd_dir = Path(f"/proc/{orphan.pid}/fd")
    until(lambda: bundle / "log" in _targets(fd_dir), "the shim opens its log")
    return orphan


def _targets(folder: Path) -> set[Path]:
    """Return the targets of the symlinks in a directory of file descriptors."""
    targets = set()
    for link in folder.iterdir():
        with contextlib.suppress(FileNotFoundError):  # The descriptor was closed.
            targets.add(link.readlink())
    return targets


@pytest.mark.parametrize(("prefix", "ids"), [((), ["a"]), (("unshare", "--pid", "--fork"), [])])
def test_the_shims_of_a_nested_containerd_are_not_listed(tmp_path, prefix, ids):
    (program := tmp_path / shims.PROGRAM).symlink_to("/bin/sh")
    socket, pipe = tmp_path / "containerd.sock", subprocess.PIPE
    argv = [*prefix, program, "-c", "echo; read line", "-address", socket, "-id", "a"]
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe) as process:
        assert process.stdout.readline()
        assert [shim.id for shim in shims.list_shims(socket)] == ids


async def test_a_shim_unknown_to_containerd_is_killed(machine):
    socket = machine.containerd.socket
    orphan = await asyncio.to_thread(leave_shim, machine.directory, socket)
    runtime = CriRuntime(socket)
    try:
        assert await runtime.remove_orphans(machine.directory) == 0, "the shim may be starting"
        machine.stop()
        machine.start()
        await machine.wait_ready()
        assert await runtime.remove_orphans(machine.directory / "elsewhere") == 0
        assert await runtime.remove_orphans(machine.directory) == 1
    finally:
        await runtime.close()
        shims.kill(orphan)
    assert "left" not in {shim.id for shim in shims.list_shims(socket)}


async def test_directories_of_a_task_unknown_to_containerd_are_removed(machine):
    socket, state = machine.containerd.socket, machine.containerd.state
    ctr_containers = ("ctr", "-a", str(socket), "-n", "k8s.io", "containers")
    bundles = [state / tasks.BUNDLES / name for name in ("left", ".cut-off", "others")]
    paths = [state / tasks.STATES / "left", *bundles]
    await asyncio.to_thread(subprocess.run, (*ctr_containers, "create", DEMO, "others"), check=True)
    for path in paths:
        (path / "rootfs").mkdir(parents=True)
    runtime = CriRuntime(socket)
    try:
        assert await runtime.remove_orphans(machine.directory) == 0, "the tasks may be starting"
        for path in paths:
            os.utime(path, (0, 0))
        assert await runtime.remove_orphans(machine.directory) == 3
        assert [path.exists() for path in paths] == [False, False, False, True]
    finally:
        await runtime.close()
        await asyncio.to_thread(subprocess.run, (*ctr_containers, "rm", "others"), check=True)
        shutil.rmtree(paths[-1])


async def test_shim_of_an_abandoned_start_is_killed(machine):
    socket, data = machine.containerd.socket, machine.directory
    orphan = await asyncio.to_thread(leave_shim, data, socket, "given-up")
    try:
        assert shims.kill_orphans(socket, {"given-up"}, data, cleaning_s=0.0) == 0
        assert shims.kill_orphans(socket, set(), data) == 0
        assert shims.kill_orphans(socket, set(), data, cleaning_s=0.0) == 1
    finally:
        shims.kill(orphan)


async def test_a_shim_without_its_directory_is_killed(machine):
    """When containerd abandons a start, it removes the directory but can leave the shim."""
    socket, data = machine.containerd.socket, machine.directory
    orphan = await asyncio.to_thread(leave_shim, data, socket, "deserted")
    try:
        shutil.rmtree(data / "deserted")
        await asyncio.sleep(0.05)  # The kernel records start times in hundredths of a second.
        assert shims.kill_orphans(socket, set(), data, cleaning_s=0.0) == 1
    finally:
        shims.kill(orphan)


async def test_shim_requested_by_a_previous_agent_is_killed(machine):
    socket, data = machine.containerd.socket, machine.directory
    orphan = await asyncio.to_thread(leave_shim, data, socket, "orphan")
    program = (
        "import sys; from pathlib import Path; from holdfast.runtime import shims;"
        "print(shims.kill_orphans(Path(sys.argv[1]), set(), Path(sys.argv[2]), cleaning_s=0.0))"
    )
    argv = (sys.executable, "-c", program, str(socket), str(data))
    try:
        assert await asyncio.to_thread(subprocess.check_output, argv, text=True) == "1\n"
    finally:
        shims.kill(orphan)


async def test_an_orphaned_network_namespace_is_removed(machine, tmp_path):
    runtime = CriRuntime(machine.containerd.socket)
    try:
        lab = CriLab(runtime, DEMO, tmp_path, machine)
        sandbox_id, _ = await lab.running("beside")
        netns_dir = (await runtime.setup()).namespaces
        orphan = netns_dir / "cni-left"
        orphan.touch()
        unshare_argv = ("unshare", f"--net={orphan}", "true")
        await asyncio.to_thread(subprocess.run, unshare_argv, check=True)
        assert await runtime.remove_orphans(tmp_path) == 0, "its sandbox may be starting"
        machine.stop()
        machine.start()
        await machine.wait_ready()
        assert await runtime.remove_orphans(tmp_path) == 1
        assert not orphan.exists()
        assert len(list(netns_dir.iterdir())) == 1, "the running pod's namespace remains"
        await lab.remove(sandbox_id)
    finally:
        await runtime.close()


def test_image_import_list_and_prune(machine, tmp_path):
    def run_images_cli(*words):
        flags = ("--containerd", str(machine.containerd.socket))
        argv = (sys.executable, "-m", "holdfast.runtime.images", *flags, *words)
        return subprocess.run(argv, capture_output=True, check=True, text=True).stdout

    packed = tmp_path / "app.tar"
    entries = [archive.LayerEntry("data", b"1" * 100_000)]
    packed.write_bytes(archive.build("localhost/app:1", entries, archive.ImageConfig(["/data"])))
    run_images_cli("import", str(packed))
    assert "localhost/app:1" in run_images_cli("list")
    assert "localhost/app:1 removed\n" in run_images_cli("prune")
    names = {line.split()[0] for line in run_images_cli("list").splitlines()}
    assert names == {"IMAGE", DEMO, PAUSE}


async def test_the_sandbox_image_is_known(machine):
    runtime = CriRuntime(machine.containerd.socket)
    try:
        assert (await runtime.setup()).sandbox_image == PAUSE
    finally:
        await runtime.close()


async def test_an_image_of_another_platform_is_explained(machine, tmp_path):
    saved = tmp_path / "saved"  # The files of `docker save`.
    saved.mkdir()
    manifest = [{"Config": "config.json", "RepoTags": ["localhost/foreign:1"], "Layers": []}]
    (saved / "manifest.json").write_text(json.dumps(manifest))
    (saved / "config.json").write_text(json.dumps({"os": "linux", "architecture": "s390x"}))
    packed = Path(shutil.make_archive(str(saved), "tar", saved))

    async def pieces():
        yield await asyncio.to_thread(packed.read_bytes)

    with pytest.raises(ContainerRuntimeError, match=r"no image for linux/\w+, .* --platform"):
        await ctr.import_stream(machine.containerd.socket, pieces())
