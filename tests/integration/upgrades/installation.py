"""A local cluster whose installed release can be replaced while its programs run.

A symlink names the installed build, as on a machine that Ansible manages. Each program resolves it
once, when it starts, so a program that the supervisor restarts comes back in the new release.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

import psutil

from tests.integration.versions.builds import Build
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import until

NODES = ("node-1", "node-2")
CONTROL_NODES = ("control-1", "control-2", "control-3")
_SITECUSTOMIZE = """import pathlib, sys
here = pathlib.Path(__file__).parent
sys.path.insert(0, str((here / "current").resolve()))
if "holdfast.control" in sys.orig_argv:
    exec((here / "prelude.py").read_text())
"""


class UpgradableCluster(Cluster):
    """A `Cluster` whose commands and programs run the build that is installed in `directory`."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        super().__init__(cluster.home, cluster.data_dir)
        self._directory = directory
        (directory / "sitecustomize.py").write_text(_SITECUSTOMIZE)

    @property
    def environment(self) -> dict[str, str]:
        return {**super().environment, "PYTHONPATH": str(self._directory), "PYTHONSAFEPATH": "1"}

    def install(self, build: Build) -> None:
        """Have each program that starts from now on run `build`."""
        (self._directory / "prelude.py").write_text(build.prelude)
        (self._directory / "next").symlink_to(build.tree)
        (self._directory / "next").replace(self._directory / "current")

    def up(self) -> None:
        """Start the supervisor, and wait for the nodes."""
        sizes = f"--nodes={len(NODES)}", f"--control={len(CONTROL_NODES)}"
        self.run(HOLDFAST, "up", "--detach", *sizes, timeout_s=300)

    def import_image(self, archive: Path) -> None:
        """Give all nodes an image, with `ctr` because the first release has no command for it."""
        for node in NODES:
            socket = self.data_dir / "nodes" / node / "containerd/containerd.sock"
            self.run("ctr", f"--address={socket}", "-n=k8s.io", "images", "import", str(archive))

    def wait_for_success(self, *argv: str) -> None:
        """Repeat a command until it succeeds."""
        until(lambda: not self.attempt(*argv).returncode, " ".join(argv), poll_s=0.5)

    def restart(self, program: str, name: str) -> None:
        """Stop one machine's program with SIGTERM, and wait until it has been started again."""
        (old,) = self._processes(program, name)
        old.terminate()
        until(lambda: self._processes(program, name) - {old}, f"{name}'s new {program}", poll_s=0.5)

    def runs(self, program: str, name: str) -> bool:
        """Return whether a machine runs a program."""
        return bool(self._processes(program, name))

    def restart_supervisor(self) -> None:
        """Replace the supervisor, which restarts all programs and containerd, but no pod."""
        (agent,) = self._processes("node", NODES[0])
        supervisor = psutil.Process(agent.ppid())
        assert "up" in supervisor.cmdline()
        supervisor.kill()
        until(lambda: not self.pids("holdfast.control"), "the programs' end", poll_s=0.5)
        self.up()

    def _processes(self, program: str, name: str) -> set[psutil.Process]:
        found = set()
        for pid in self.pids(f"holdfast.{program}"):
            with contextlib.suppress(psutil.NoSuchProcess):
                if name in (process := psutil.Process(pid)).cmdline():
                    found.add(process)
        return found
