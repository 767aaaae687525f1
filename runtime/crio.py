"""Read CRI-O's configuration, which CRI's Status call reports without the CNI directories.

CRI-O serves it as TOML over HTTP on its CRI socket, as `crio status config` shows it.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import tomllib
from pathlib import Path
from typing import Any

from holdfast.runtime.interface import ContainerRuntimeError, ImageMount, RuntimeErrorCode
from holdfast.runtime.runtime_config import RuntimeConfig
from holdfast.system.process import concurrency

TIMEOUT_S = 5.0
REPLY_BYTES_MAX = 1 << 20


async def read_config(socket: Path) -> dict[str, Any]:
    """Return the table `crio` of the running configuration. Raises ContainerRuntimeError."""
    try:
        async with concurrency.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(socket)
            with contextlib.closing(writer):
                writer.write(b"GET /config HTTP/1.0\r\n\r\n")  # The reply is then never chunked.
                reply = b""
                while piece := await reader.read(REPLY_BYTES_MAX - len(reply)):
                    reply += piece
        return dict(tomllib.loads(reply.partition(b"\r\n\r\n")[2].decode())["crio"])
    except (OSError, ValueError, KeyError) as error:
        message = f"CRI-O does not report its configuration on {socket}: {error!r}"
        raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, message) from None


def to_runtime_config(config: dict[str, Any]) -> RuntimeConfig:
    """Convert the result of `read_config`."""
    return RuntimeConfig(
        cni_conf_dir=Path(config["network"]["network_dir"]),
        plugins=tuple(map(Path, config["network"]["plugin_dirs"])),
        systemd_cgroup=config["runtime"]["cgroup_manager"] == "systemd",
        selinux=config["runtime"]["selinux"],
        sandbox_image=config["image"]["pause_image"],
        cdi=True,
    )


def image_mount(config: dict[str, Any], image_id: str) -> ImageMount:
    """Return a mount of an image's layers. This blocks. Raises ContainerRuntimeError.

    CRI-O has no call for that, so this reads the indexes of containers-storage's overlay driver.
    """
    root, folders = Path(config["root"]), list[str]()
    try:
        images = json.loads((root / "overlay-images/images.json").read_bytes())
        layers = json.loads((root / "overlay-layers/layers.json").read_bytes())
        parents = {each["id"]: each.get("parent") for each in layers}
        layer = {each["id"]: each for each in images}[image_id.removeprefix("sha256:")]["layer"]
        while layer:
            folders.append(str(root / "overlay" / layer / "diff"))
            layer = parents.pop(layer)
    except (OSError, ValueError, KeyError):
        message = "CRI-O does not keep the image's files in its own overlay store"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message) from None
    if len(folders) == 1:  # A read-only overlay needs two layers.
        return ImageMount("bind", folders[0])
    return ImageMount("overlay", "overlay", (f"lowerdir={':'.join(folders)}",))


def image_store(config: dict[str, Any]) -> str:
    """Return CRI-O's image store in the notation of containers-transports(5)."""
    driver = f"{config['storage_driver']}@" if config.get("storage_driver") else ""
    options = f":{','.join(config['storage_option'])}" if config.get("storage_option") else ""
    return f"containers-storage:[{driver}{config['root']}+{config['runroot']}{options}]"
