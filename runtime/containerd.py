"""Configure a private containerd instance, build its command line and wait until it is ready.

`holdfast up` and tests write `config(...)` to a file, run `command(...)` as a child process and
await `wait_ready`. Each instance has its own root, state, socket, CNI directories and runc root.
Several can share a host, and a containerd that the user runs is never touched.
"""

from __future__ import annotations

import asyncio
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.images import ctr
from holdfast.runtime.interface import ContainerRuntimeError

PAUSE_IMAGE = "localhost/holdfast-pause:1"
SOCKET_BYTES_MAX = 107  # The size of a Unix socket's sun_path, minus the terminating zero.
_CAP_SYS_RESOURCE = 24
_CNI_BIN_DIRS = (Path("/usr/lib/cni"), Path("/opt/cni/bin"))


@dataclass(frozen=True, slots=True)
class ContainerdLayout:
    """The paths of one containerd instance.

    As in containerd's configuration, `root` holds the data that must survive a reboot, and `state`
    the data that need not.
    """

    root: Path
    state: Path
    socket: Path
    cni_conf_dir: Path
    cni_bin_dir: Path
    registries: Path | None = None
    """The directory of hosts.toml files, which need not exist, or None to use none."""


@dataclass(frozen=True, slots=True)
class ContainerdFeatures:
    """What this host allows containerd to do. `snapshotter` is "overlayfs" or "native"."""

    snapshotter: str = "overlayfs"
    restrict_oom_score_adj: bool = False
    """Whether containerd must not set OOM scores below its own, for lack of CAP_SYS_RESOURCE."""


def default_layout(directory: Path) -> ContainerdLayout:
    """Return the default layout below one directory: root/, state/, containerd.sock and net.d/."""
    return ContainerdLayout(
        root=directory / "root",
        state=directory / "state",
        socket=directory / "containerd.sock",
        cni_conf_dir=directory / "net.d",
        cni_bin_dir=next((path for path in _CNI_BIN_DIRS if path.is_dir()), _CNI_BIN_DIRS[0]),
    )


def detect_features(root: Path) -> ContainerdFeatures:
    """Detect the host's features. This creates `root` if needed and tries an overlay mount in it.

    The mount requires root privileges. Without CAP_SYS_RESOURCE, runc could not lower an OOM score
    and would fail with "can't get final child's PID".
    """
    root.mkdir(parents=True, exist_ok=True)
    return ContainerdFeatures(
        snapshotter="overlayfs" if _can_overlay(root) else "native",
        restrict_oom_score_adj=not _has_capability(_CAP_SYS_RESOURCE),
    )


def _has_capability(number: int) -> bool:
    for line in Path("/proc/self/status").read_text("ascii").splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> number & 1)
    return False


def _can_overlay(root: Path) -> bool:
    with tempfile.TemporaryDirectory(dir=root, prefix="overlay-") as directory:
        base = Path(directory)
        for name in ("lower", "upper", "work", "merged"):
            (base / name).mkdir()
        options = f"lowerdir={base}/lower,upperdir={base}/upper,workdir={base}/work"
        merged = str(base / "merged")
        mounted = subprocess.run(
            ["mount", "-t", "overlay", "overlay", "-o", options, merged],
            capture_output=True,
            check=False,
        )
        if mounted.returncode == 0:
            subprocess.run(["umount", merged], capture_output=True, check=False)
        return mounted.returncode == 0


def render_config(
    where: ContainerdLayout, features: ContainerdFeatures, sandbox_image: str = PAUSE_IMAGE
) -> str:
    """Return the text of config.toml (version 2, for containerd 1.6 and 1.7).

    `where` holds the instance's paths. Raises ValueError if the socket path is too long for the
    kernel.
    """
    if len(str(where.socket).encode()) > SOCKET_BYTES_MAX:
        raise ValueError(
            f"the socket path {where.socket} is longer than {SOCKET_BYTES_MAX} bytes:"
            " choose a shorter data directory"
        )
    cri = '[plugins."io.containerd.grpc.v1.cri"'
    hosts = where.registries or ""
    oom = "true" if features.restrict_oom_score_adj else "false"
    return f"""version = 2
root = "{where.root}"
state = "{where.state}"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.tracing.processor.v1.otlp"]

[grpc]
  address = "{where.socket}"

{cri}]
  sandbox_image = "{sandbox_image}"
  restrict_oom_score_adj = {oom}
  netns_mounts_under_state_dir = true
  stream_server_address = "127.0.0.1"
  stream_server_port = "0"
  max_container_log_line_size = 16384

{cri}.cni]
  bin_dir = "{where.cni_bin_dir}"
  conf_dir = "{where.cni_conf_dir}"
  max_conf_num = 1

{cri}.registry]
  config_path = "{hosts}"

{cri}.containerd]
  snapshotter = "{features.snapshotter}"
  default_runtime_name = "runc"

{cri}.containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"

{cri}.containerd.runtimes.runc.options]
  SystemdCgroup = false
  Root = "{where.state}/runc"
"""


def command(config_file: Path, netns: Path | None = None) -> list[str]:
    """Return the command line that runs containerd with this configuration.

    `netns` is a network namespace to run it in. This uses nsenter, because `ip netns exec` would
    remount /sys and hide the cgroup mounts from runc.
    """
    enter = [] if netns is None else ["nsenter", f"--net={netns}", "--"]
    return [*enter, "containerd", "--config", str(config_file)]


async def wait_ready(socket: Path, timeout_s: float) -> None:
    """Wait until containerd serves CRI on the socket.

    Raises TimeoutError with the last response after `timeout_s`.
    """
    deadline = time.monotonic() + timeout_s
    last_response = "the socket does not exist"
    while time.monotonic() < deadline:
        runtime = CriRuntime(socket)
        try:
            conditions = await runtime.conditions()
        except ContainerRuntimeError as error:
            last_response = error.message
        else:
            if all(condition.ok for condition in conditions if condition.type == "RuntimeReady"):
                return
            last_response = "; ".join(
                f"{condition.type}: {condition.message}" for condition in conditions
            )
        finally:
            await runtime.close()
        await asyncio.sleep(0.05)
    raise TimeoutError(
        f"containerd is not ready on {socket} after {timeout_s:g} s: {last_response}"
    )


async def import_image(socket: Path, archive: Path) -> None:
    """Import an OCI archive with `ctr`, into the namespace that CRI uses.

    Raises RuntimeError on a timeout, or with ctr's last line of output if the import fails.
    """
    argv = ctr.import_command(socket)
    try:
        result = await asyncio.to_thread(
            subprocess.run, [*argv, str(archive)], capture_output=True, timeout=ctr.IMPORT_TIMEOUT_S
        )
    except subprocess.TimeoutExpired:
        message = f"{archive.name} was not imported within {ctr.IMPORT_TIMEOUT_S:g} s"
        raise RuntimeError(message) from None
    if result.returncode != 0:
        reason = ctr.failure_message(result.stderr.decode(errors="replace"))
        raise RuntimeError(f"ctr could not import {archive.name}: {reason}")
