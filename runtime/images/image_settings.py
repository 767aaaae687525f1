"""Find containerd 2's sandbox image and snapshotter, which CRI's Status call does not report.

The defaults change between releases, and the configuration may import other files. The program that
serves the socket is therefore asked to print the configuration with which it was started.
"""

from __future__ import annotations

import functools
import os
import subprocess
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import structlog

from holdfast.runtime import shims
from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode

TIMEOUT_S = 30.0
_CONFIG_FLAGS = ("--config", "-config", "--c", "-c")

log = structlog.get_logger()


class ImageSettings(NamedTuple):
    """The settings of containerd's plugin for CRI's images. "" means that one is unknown."""

    sandbox_image: str = ""
    snapshotter: str = ""


def find(socket: Path) -> ImageSettings:
    """Return the settings of the containerd that serves a socket. This blocks.

    Raises ContainerRuntimeError if another attempt may succeed.
    """
    try:
        pid = shims.listener_pid(socket)
        return _ask(pid, shims.started(pid))
    except (ConnectionError, subprocess.TimeoutExpired) as error:
        message = f"containerd did not print its configuration: {error}"
        raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, message) from None
    except (OSError, subprocess.SubprocessError, ValueError, KeyError) as error:
        log.warning("the image settings of containerd are unknown", why=str(error))
        return ImageSettings()


def config_flags(arguments: Sequence[str]) -> list[str]:
    """Return those arguments of containerd that select its configuration file."""
    for index, argument in enumerate(arguments):
        flag, equals, _ = argument.partition("=")
        if flag in _CONFIG_FLAGS:
            return [argument] if equals else [*arguments[index : index + 2]]
    return []


@functools.lru_cache(maxsize=1)
def _ask(pid: int, _started_ticks: int) -> ImageSettings:
    process = Path(f"/proc/{pid}")
    program = (process / "exe").readlink().name.removesuffix(" (deleted)")
    # A proxy may serve the socket, and another user's program must not run with our rights.
    is_ours = f"\nUid:\t{os.getuid()}\t" in (process / "status").read_text()
    if program != "containerd" or not is_ours:
        return ImageSettings()
    arguments = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
    # `migrate` only prints. Unlike `dump` in 2.0, it also converts the settings of an older format.
    result = subprocess.run(
        [process / "exe", *config_flags(arguments), "config", "migrate"],
        cwd=process / "cwd",
        env={"PATH": os.defpath},
        capture_output=True,
        check=True,
        timeout=TIMEOUT_S,
    )
    return parse(result.stdout.decode())


def parse(dump: str) -> ImageSettings:
    """Return the settings in containerd's printed configuration. Raises ValueError or KeyError."""
    images = tomllib.loads(dump)["plugins"]["io.containerd.cri.v1.images"]
    return ImageSettings(images["pinned_images"]["sandbox"], images["snapshotter"])
