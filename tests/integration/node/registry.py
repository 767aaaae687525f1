"""A password-protected image registry on loopback."""

from __future__ import annotations

import asyncio
import base64
import json

from holdfast.runtime.images import archive
from tests.integration.node.harness import ScenarioCluster, until
from tests.support.busybox import static_busybox

PORT = 5000
HOST = f"127.0.0.1:{PORT}"
USER, PASSWORD = "puller", "hunter2"
HASHED = "$2b$04$A94q3EhgqSipqjm..LtG0eP8kdBMwv1fA0wU1ceyY3weqCui1XdZq"
"""The bcrypt hash of `PASSWORD`, for the registry's htpasswd file."""


def login(password: str) -> str:
    """Return the configuration that `docker login` would write."""
    auth = base64.b64encode(f"{USER}:{password}".encode()).decode()
    return json.dumps({"auths": {HOST: {"auth": auth}}})


async def serve(world: ScenarioCluster) -> None:
    """Start the registry. It stops together with the test cluster."""
    directory = world.directory / "registry"
    directory.mkdir()
    (directory / "users").write_text(f"{USER}:{HASHED}\n")
    config = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(directory / "images")}},
        "http": {"addr": HOST},
        "auth": {"htpasswd": {"realm": "test", "path": str(directory / "users")}},
    }
    (directory / "config.yml").write_text(json.dumps(config))  # JSON is YAML
    (directory / "login.json").write_text(login(PASSWORD))
    world.spawn("registry", "docker-registry", "serve", str(directory / "config.yml"))
    await until(_is_listening, "the registry to answer")


async def _is_listening() -> bool:
    try:
        _reader, writer = await asyncio.open_connection("127.0.0.1", PORT)
    except OSError:
        return False
    writer.close()
    return True


async def push(world: ScenarioCluster, name: str, script: str = "while :; do sleep 1; done") -> str:
    """Push an image that runs `script`, and return the image's full name."""
    busybox = await asyncio.to_thread(static_busybox().read_bytes)
    entries = [
        archive.LayerEntry("bin/busybox", busybox, 0o755),
        archive.LayerEntry("bin/sh", link="busybox"),
        archive.LayerEntry("bin/sleep", link="busybox"),
        archive.LayerEntry("name", name.encode()),  # each image has a layer of its own
    ]
    config = archive.ImageConfig(["sh", "-c", script], {"PATH": "/bin"})
    reference = f"{HOST}/{name}"
    path = world.directory / "registry" / "image.tar"
    path.write_bytes(archive.build(reference, entries, config))
    pushing = await asyncio.create_subprocess_exec(
        *("skopeo", "copy", "--insecure-policy", "--dest-tls-verify=false"),
        *("--dest-authfile", str(world.directory / "registry" / "login.json")),
        *(f"oci-archive:{path}", f"docker://{reference}"),
        stdout=asyncio.subprocess.DEVNULL,
    )
    assert await pushing.wait() == 0
    return reference
