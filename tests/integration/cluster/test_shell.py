"""Test interactive `exec`, pipes and `logs` on real containers, with tmux as the terminal.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it. Its
`refused` runs the CLI and expects a failure, and `attempt` runs any command, which may fail.
"""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.runtime.images.archive import ImageConfig, LayerEntry, build
from tests.machines.namespaces import ROOT
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(240)]
BASH = "localhost/bash:1"


class Window:
    """A tmux window of 100 columns and 30 rows that runs a local shell with the prompt "here>"."""

    def __init__(self, local_cluster: Cluster) -> None:
        self._cluster = local_cluster
        self._socket = str(local_cluster.data_dir.parent / f"{local_cluster.data_dir.name}.tmux")
        shell = "env PS1='here> ' HISTFILE= bash --norc --noprofile"
        self.tmux("-f", "/dev/null", "new-session", "-d", "-x", "100", "-y", "30", shell)
        self.tmux("set", "-s", "escape-time", "0")

    def tmux(self, *arguments: str) -> str:
        return self._cluster.run("tmux", "-S", self._socket, *arguments)

    def type(self, text: str, *keys: str) -> None:
        """Type `text` literally, then press `keys`, given by their tmux names."""
        if text:
            self.tmux("send-keys", "-l", "--", text)
        if keys:
            self.tmux("send-keys", *keys)

    def wait_for(self, pattern: str) -> None:
        """Wait until this regular expression matches the screen."""

        def matches() -> bool:
            return bool(re.search(pattern, self.tmux("capture-pane", "-p"), re.MULTILINE))

        until(matches, f"{pattern!r} on the screen")

    def close(self) -> None:
        self._cluster.attempt("tmux", "-S", self._socket, "kill-server")
        Path(self._socket).unlink(missing_ok=True)


POD = f"""
apiVersion: v1
kind: Pod
metadata: {{name: one}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - {{name: busy, image: "localhost/holdfast-demo:1"}}
  - {{name: bash, image: "{BASH}", command: [/bin/sleep, "100000"]}}
"""


@pytest.fixture(scope="module")
def local_cluster(one_node: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    """Return a cluster whose pod `one` has a busybox container and a bash container."""
    archive = tmp_path_factory.mktemp("images") / "bash.tar"
    archive.write_bytes(bash_image())
    socket = next(one_node.data_dir.glob("nodes/*/containerd/containerd.sock"))
    one_node.run("ctr", "-a", str(socket), "-n", "k8s.io", "images", "import", str(archive))
    one_node.apply(POD)
    one_node.holdfast("wait", "pod/one", "--for=condition=Ready", "--timeout=90s")
    return one_node


def bash_image() -> bytes:
    """Return an image with the host's bash and its shared libraries."""
    files = {"/bin/bash", "/bin/sleep", "/bin/stty"}
    linked = subprocess.run(["ldd", *files], capture_output=True, text=True, check=True)
    files.update(re.findall(r"(/\S+) \(0x", linked.stdout))
    entries = [
        LayerEntry(path.lstrip("/"), Path(path).read_bytes(), 0o755) for path in sorted(files)
    ]
    return build(BASH, entries, ImageConfig(["/bin/bash"], {"PATH": "/bin"}))


@pytest.fixture
def window(local_cluster: Cluster) -> Iterator[Window]:
    terminal = Window(local_cluster)
    with contextlib.closing(terminal):
        yield terminal


def exec_line(*words: str) -> str:
    return " ".join((HOLDFAST, "exec", *words))


def test_interactive_busybox_session(window: Window) -> None:
    window.type(exec_line("-it", "one", "--", "sh"), "Enter")
    window.type("echo ahead-$((1+1)) $TERM", "Enter")
    window.wait_for("^ahead-2 xterm$")
    window.wait_for('^Defaulted container "busy" out of: busy, bash$')
    window.type("stty size", "Enter")
    window.wait_for("^30 100$")
    window.tmux("resize-window", "-x", "90", "-y", "25")
    window.type("until [ \"$(stty size)\" = '25 90' ]; do sleep 0.1; done; echo res''ized", "Enter")
    window.wait_for("^resized$")
    # Control keys must not arrive while the shell's line editor still has the terminal in raw mode.
    window.type("sh -c 'echo sleeping; exec sleep 1000'", "Enter")
    window.wait_for("^sleeping$")
    window.type("", "C-c")
    window.type("vi /tmp/x", "Enter")
    window.wait_for("^- /tmp/x")
    window.type("igröße")
    window.wait_for("^größe")
    window.type("", "Escape")
    window.wait_for("^- /tmp/x")
    window.type(":wq", "Enter")
    window.type("clear; cat /tmp/x", "Enter")
    window.wait_for("^größe")
    window.type("top", "Enter")
    window.wait_for("^Load average")
    window.type("q")
    window.type("clear; echo tidy", "Enter")
    window.wait_for(r"\Atidy\n/ #$")
    window.type("echo sorting; sort", "Enter")
    window.wait_for("^sorting$")
    window.type("b", "Enter")
    window.type("a", "Enter", "C-d")
    window.wait_for("^a\nb\n/ #$")
    window.type("exit", "Enter")
    window.wait_for("^here>$")
    window.type("clear; stty -a", "Enter")
    window.wait_for(" icanon .* echo ")


def test_bash_takes_a_large_paste_and_ctrl_c_stops_a_flood(window: Window) -> None:
    window.type(exec_line("-it", "one", "-c", "bash", "--", "bash", "--norc"), "Enter")
    window.wait_for("^bash-.*[$#]$")
    window.type(f"x={'0123456789' * 800}; echo ${{#x}} letters", "Enter")
    window.wait_for("^8000 letters$")
    window.type("while :; do echo flood; done", "Enter")
    window.wait_for("^flood$")
    window.type("", "C-c")
    window.type("echo dry", "Enter")
    window.wait_for("^dry$")
    window.type("clear() { printf '\\33[H\\33[J'; }; clear; (exit 3)", "Enter")
    window.wait_for(r"\Abash-.*[$#]$")
    window.type("", "C-d")
    window.wait_for("^command terminated with exit code 3$")


def test_closing_the_terminal_hangs_up_the_shell(local_cluster: Cluster, window: Window) -> None:
    uid = local_cluster.holdfast("get", "pod", "one", "-o", "jsonpath={.metadata.uid}")
    window.type(exec_line("-it", "one", "--", "sh"), "Enter")
    window.type("sleep 4444", "Enter")
    until(lambda: local_cluster.processes_of(uid, b"4444"), "the command starts")
    window.tmux("kill-session")
    until(lambda: not local_cluster.processes_of(uid, b"4444"), "the hangup ends the command")


def test_disconnect_ends_a_command_that_does_not_read_its_input(local_cluster: Cluster) -> None:
    uid = local_cluster.holdfast("get", "pod", "one", "-o", "jsonpath={.metadata.uid}")
    line = exec_line("-i", "one", "--", "sleep", "5555")
    local_cluster.attempt("bash", "-c", f"head -c 20000000 /dev/zero | timeout 8 {line}")
    until(lambda: not local_cluster.processes_of(uid, b"5555"), "the command ends")


def test_pipes_end_and_keep_every_byte(local_cluster: Cluster) -> None:
    line = exec_line("-i", "one", "-c", "busy", "--")
    copy = f"head -c 20000000 /dev/urandom | tee >(cksum >&2) | {line} cat | cksum >&2"
    sums = local_cluster.attempt("bash", "-c", copy).stderr.splitlines()
    assert sums[0] == sums[1] and sums[0].endswith(" 20000000"), sums
    result = local_cluster.attempt(
        "bash", "-c", f"echo one | {line} sh -c 'wc -c; echo two >&2; exit 3'"
    )
    assert (result.stdout, result.returncode) == ("4\n", 3)
    assert result.stderr == "two\ncommand terminated with exit code 3\n"
    refused = local_cluster.refused("exec", "one", "-c", "busy", "--", "none")
    assert refused == 'error: exec: "none": executable file not found in $PATH\n'


def test_logs_of_several_containers_and_long_lines(local_cluster: Cluster) -> None:
    script = "head -c 40000 /dev/zero | tr '\\0' x; echo"
    local_cluster.holdfast("run", "long", "--image=localhost/holdfast-demo:1",
        "--labels=a=long", "--",
                  "sh", "-c", f"echo first; {script}; echo last; sleep 100000")  # fmt: skip
    local_cluster.holdfast("run", "wrong", "--image=localhost/none:1", "--labels=a=long")
    local_cluster.holdfast("wait", "pod/long", "--for=condition=Ready", "--timeout=90s")
    until(lambda: local_cluster.holdfast("logs", "long", "--tail=1") == "last\n", "its last line")
    assert local_cluster.holdfast("logs", "long", "--tail=2") == "x" * 40000 + "\nlast\n"
    assert local_cluster.holdfast("logs", "long", "--since-time=2100-01-01T00:00:00Z") == ""
    prefixed = local_cluster.attempt(HOLDFAST, "logs", "-l", "a=long", "--prefix")
    assert prefixed.stdout.endswith("[pod/long/long] last\n")
    assert prefixed.stderr.startswith("error: pod/wrong/wrong: ")
    assert prefixed.returncode == 1
    head = f"{ROOT}/.venv/bin/holdfast logs long | head -1"
    result = local_cluster.attempt("bash", "-c", head)
    assert (result.stdout, result.stderr) == ("first\n", "")
