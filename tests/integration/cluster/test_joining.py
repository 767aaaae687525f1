"""Join a machine with its distribution's containerd, as docs/guides/manual-install.md says.

Each of the two machines has its own network and mount namespace, so the paths and addresses on that
page work unchanged.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from socket import gethostname

import pytest

from holdfast.cli.cluster.plan import EVICTION
from holdfast.runtime import containerd
from tests.machines.bridges import Bridge
from tests.machines.claims import claim
from tests.machines.leftovers import remove_cgroups
from tests.machines.namespaces import ROOT, Namespace
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(240)]

PRIVATE_DIRECTORIES = (
    "/var/lib/holdfast",
    "/var/lib/containerd",
    "/run/containerd",
    "/run/netns",
    "/var/lib/cni",
)
NODE = gethostname().lower()
DEADLINE_S = 60.0


class Machine:
    """A test machine with its own /etc and `PRIVATE_DIRECTORIES`, stored under `directory`.

    Its /etc starts as a copy of the host's. The other directories start empty. `home` is the
    machine's network namespace. A sleeping process, `_holder`, keeps its mount namespace alive.
    """

    def __init__(self, home: Namespace, directory: Path) -> None:
        self.directory = directory
        lines = ["mount --make-rprivate /"]
        for path in (*PRIVATE_DIRECTORIES, "/etc"):
            private_dir = directory / path.strip("/").replace("/", "-")
            if path == "/etc":
                shutil.copytree("/etc", private_dir, symlinks=True, ignore_dangling_symlinks=True)
            private_dir.mkdir(exist_ok=True)
            Path(path).mkdir(parents=True, exist_ok=True)
            lines.append(f"mount --bind {private_dir} {path}")
        script = " && ".join([*lines, "echo ready", "exec sleep infinity"])
        self._holder = subprocess.Popen(
            [*home.entering, "unshare", "--mount", "sh", "-c", script], stdout=subprocess.PIPE
        )
        assert self._holder.stdout is not None
        with self._holder.stdout as stdout:
            assert stdout.readline() == b"ready\n"
        self._started: list[subprocess.Popen[bytes]] = []

    def _enter_command(self, line: str) -> list[str]:
        enter = ["nsenter", f"--target={self._holder.pid}", "--net", "--mount", f"--wd={ROOT}"]
        return [*enter, "bash", "-c", line]

    @property
    def _environment(self) -> dict[str, str]:
        inherited = {key: value for key, value in os.environ.items() if key != "KUBECONFIG"}
        return {**inherited, "PATH": f"{ROOT}/.venv/bin:{os.environ['PATH']}"}

    def start(self, line: str) -> subprocess.Popen[bytes]:
        """Start a long-running program."""
        with (self.directory / "log").open("ab") as log:
            argv = self._enter_command(f"exec {line}")
            started = subprocess.Popen(argv, stdout=log, stderr=log, env=self._environment)
        self._started.append(started)
        return started

    def run(self, line: str) -> str:
        """Run a command that must succeed, and return its standard output."""
        result = subprocess.run(
            self._enter_command(line),
            capture_output=True,
            text=True,
            env=self._environment,
            timeout=90,
        )
        log_tail = (self.directory / "log").read_text(errors="replace")[-4000:]
        assert result.returncode == 0, f"{line}\n{result.stdout}{result.stderr}\n{log_tail}"
        return result.stdout

    def until(self, line: str) -> str:
        """Repeat a command until it prints something, and return that.

        Use it only to wait for something that `holdfast wait` cannot watch, such as a file.
        """
        return until(lambda: self.run(f"{line} || true"), line, DEADLINE_S)

    def stop(self) -> None:
        for process in reversed(self._started):
            process.send_signal(signal.SIGTERM)
            process.wait(20)
        self._holder.kill()
        self._holder.wait()


@pytest.fixture
def machines() -> Iterator[tuple[Machine, Machine]]:
    """Yield two machines on one bridge, at 192.0.2.10 and 192.0.2.20."""
    # `claim` yields a private directory, and at the end removes everything named after it.
    with claim() as directory, contextlib.ExitStack() as stack:
        home = Namespace(directory.name, "lan")
        home.make()
        bridge = Bridge(home, "lan0")
        bridge.make()
        started_machines = []
        for number in (1, 2):
            host = Namespace(directory.name, f"host-{number}")
            host.make()
            bridge.plug(host, f"192.0.2.{number}0/24")
            (directory / host.place).mkdir()
            started_machines.append(Machine(host, directory / host.place))
            stack.callback(started_machines[-1].stop)
        yield started_machines[0], started_machines[1]


def documented_commands() -> tuple[list[str], list[str]]:
    """Return the commands of the guide for the first machine and for the other machines."""
    text = (ROOT / "docs/guides/manual-install.md").read_text()
    block = re.search(r"```sh\n(.*?)```", text, re.DOTALL)
    assert block is not None
    first, others = block[1].replace("\\\n", "").split("# on each other machine")
    return tuple(  # type: ignore[return-value]
        [line.partition(" # ")[0] for line in part.splitlines() if line.startswith("holdfast ")]
        for part in (first, others)
    )


def start_containerd(machine: Machine) -> None:
    """Start containerd as Debian's service does.

    If root cannot lower OOM scores on this host, first set `restrict_oom_score_adj`.
    """
    config = machine.directory / "etc/containerd/config.toml"
    if containerd.detect_features(machine.directory).restrict_oom_score_adj:
        head = '[plugins."io.containerd.grpc.v1.cri"]\n'
        text = config.read_text()
        assert head in text
        config.write_text(text.replace(head, f"{head}    restrict_oom_score_adj = true\n"))
    machine.start("containerd")


def test_a_machine_joins_as_documented(machines: tuple[Machine, Machine]) -> None:
    first, other = machines
    (control, create_token), (node, netproxy) = documented_commands()
    first.start(control)
    first.until("ls /var/lib/holdfast/admin.kubeconfig 2>/dev/null")
    token = first.run(create_token).strip()
    start_containerd(other)
    with contextlib.ExitStack() as stack:
        stack.callback(remove_pods, other)
        # The default thresholds need 15% of the host's disk to be free.
        agent = other.start(f"{node.replace('TOKEN', token)} --eviction-hard '{EVICTION}'")
        other.until("ls /var/lib/holdfast/node/credentials/tls.crt 2>/dev/null")
        other.start(netproxy)
        first.until("holdfast get nodes -o name")  # `wait` fails if the node has not registered.
        first.run(f"holdfast wait --for=condition=Ready node/{NODE} --timeout=60s")
        first.run("holdfast apply -f examples/web.yaml")
        first.run("holdfast rollout status deployment/web --timeout=60s")
        address = first.run("holdfast get service web -o jsonpath={.spec.clusterIP}")
        assert "web-" in other.run(f"curl -sf -m 5 --retry 5 --retry-all-errors http://{address}/")
        # Without a pod network, the node's Ready condition carries the runtime's message.
        agent.terminate()
        agent.wait(20)
        other.run("rm /etc/cni/net.d/*")
        agent = other.start("holdfast node --dir /var/lib/holdfast/node --cni-dir none")
        path = '{.status.conditions[?(@.type=="Ready")]}'
        get_condition = f"holdfast get node {NODE} -o jsonpath={shlex.quote(path)}"
        reported = json.loads(first.until(f"{get_condition} | grep NetworkReady"))
        assert (reported["status"], reported["reason"]) == ("False", "KubeletNotReady")
        assert "NetworkReady=false reason:NetworkPluginNotReady" in reported["message"]
        agent.terminate()
        agent.wait(20)
        agent = other.start("holdfast node --dir /var/lib/holdfast/node")
        first.run(f"holdfast wait --for=condition=Ready node/{NODE} --timeout=60s")
        agent.terminate()
        agent.wait(20)


def remove_pods(machine: Machine) -> None:
    machine.run("python -m holdfast.runtime remove-pods --socket /run/containerd/containerd.sock")
    remove_cgroups(f"holdfast/{NODE}")
