"""A developer with the role `edit` in one namespace, a project's folder and a builder."""

from __future__ import annotations

import base64
import contextlib
import json
import operator
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.integration.stacks import images
from tests.integration.stacks.visitors import StackBrowser
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import eventually

COMMAND_S = 1800.0
COMPOSE_LINES_MAX = 40
MONITOR = "3s"
"""The rollback window, which every release waits for."""
DEPLOY = ("deploy", "-f", "compose.yaml", "--timeout=15m", "--verbose")
"""On a busy machine, unpacking an image and its first migration can exceed the default timeout."""
_ENV = """\
SECRET_KEY='a key # with $igns that "quotes" protect'
POSTGRES_PASSWORD=of-the-database
MARIADB_PASSWORD=of-the-database
ALLOWED_HOSTS=.example.com
"""


class TeamCommand:
    """A running `holdfast`, whose output is read as it comes."""

    def __init__(self, process: subprocess.Popen[str], is_shown: bool) -> None:
        self._is_shown = is_shown
        self._process = process
        self.lines: list[tuple[float, str]] = []
        """Each line of the output, with its time on the monotonic clock."""
        self._began_at = time.monotonic()
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    @property
    def output(self) -> str:
        """Return what the command has printed so far."""
        return "".join(line for _, line in self.lines)

    @property
    def is_running(self) -> bool:
        """Return whether the command has not exited yet."""
        return self._process.poll() is None

    @property
    def built_at(self) -> float:
        """Return when the last build ended, which is when buildah tagged its image."""
        return max(at for at, line in self.lines if line.startswith("Successfully tagged"))

    def wait(self) -> int:
        """Return the exit code. The output must have no traceback of Holdfast, and no secret."""
        code = self._process.wait(COMMAND_S)
        self._reader.join()
        assert not re.search(r'File ".*/holdfast/|of-the-database', self.output), self.output
        return code

    def kill(self) -> None:
        """Kill the command and its builder, as a closed laptop would."""
        if self.is_running:
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._reader.join()

    def _read(self) -> None:
        assert self._process.stdout
        with self._process.stdout as output:
            for line in output:
                self.lines.append((time.monotonic(), line))
                if not line.startswith(("STEP ", "--> ")) and self._is_shown:
                    print(f"  {time.monotonic() - self._began_at:5.1f} {line}", end="")


class StackTeam:
    """The developers of one stack. They work in a copy of its folder, with their own `.env`."""

    def __init__(self, lab: Cluster, stack: str, namespace: str, home: Path) -> None:
        self.lab = lab
        self.namespace = namespace
        self.kubeconfig = home / "kubeconfig"
        self.folder = home / stack
        self._home = home
        self._builder = images.builder_environment(home / "buildah")
        shutil.copytree(images.FOLDERS[stack], self.folder)
        (self.folder / ".env").write_text(_ENV)
        # A test has no Let's Encrypt, and no time for the default window.
        compose = self.folder / "compose.yaml"
        self.host = f"{namespace}.example.com"
        changes = (
            f"    deploy: {{update_config: {{monitor: {MONITOR}}}}}\n"
            f"    x-holdfast:\n      hosts: [{self.host}]\n      issuer: cluster-ca\n"
        )
        text, count = re.subn(r"    x-holdfast:\n      hosts: .*\n", changes, compose.read_text())
        assert count == 1 and len(text.splitlines()) <= COMPOSE_LINES_MAX
        compose.write_text(text)
        assert list(self.folder.rglob("*.yaml")) == [compose]

    @contextlib.contextmanager
    def started(
        self, *arguments: str, folder: Path | None = None, **variables: str
    ) -> Iterator[TeamCommand]:
        """Run `holdfast` in the project's folder during the block."""
        if is_shown := "--output=json" not in arguments:
            print(time.strftime("%T"), "$ holdfast", *arguments)
        process = subprocess.Popen(
            [*self.lab.home.entering, HOLDFAST, *arguments],
            cwd=folder or self.folder,
            env=os.environ | self._builder | {"KUBECONFIG": str(self.kubeconfig)} | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        command = TeamCommand(process, is_shown)
        try:
            yield command
        finally:
            command.kill()

    def holdfast(self, *arguments: str, exit_code: int = 0, **variables: str) -> TeamCommand:
        """Run `holdfast` to its end."""
        with self.started(*arguments, **variables) as command:
            assert command.wait() == exit_code, command.output[-6000:]
        return command

    def get(self, *names: str) -> Any:
        """Return an object, or a list of several."""
        return json.loads(self.holdfast("get", *names, "--output=json").output)

    def wait_for_old_pods(self) -> None:
        """Wait until the replaced pods are gone, because stopping one could fail a request."""

        def stopping() -> list[str]:
            pods = (pod["metadata"] for pod in self.get("pods")["items"])
            return [pod["name"] for pod in pods if "deletionTimestamp" in pod]

        eventually(stopping, operator.not_, "the old pods are gone")

    def browser(self) -> StackBrowser:
        """Return a client for the deployed site, which trusts only the CA of its certificate."""
        ingress, ca_file = self.get("ingress/web"), self._home / "ca.crt"
        secret = self.get(f"secret/{ingress['spec']['tls'][0]['secretName']}")
        ca_file.write_bytes(base64.b64decode(secret["data"]["ca.crt"]))
        address = ingress["status"]["loadBalancer"]["ingress"][0]["ip"]
        return StackBrowser(self.lab.home, address, self.host, ca_file)
