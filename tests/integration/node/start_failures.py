"""The scenario in which `why` recognizes the real runtime's reasons for failed starts."""

from __future__ import annotations

import asyncio
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.planning.diagnosis.start_failures import StartFailure, classify
from holdfast.runtime import containerd
from holdfast.runtime.images import archive
from holdfast.runtime.images.archive import LayerEntry
from tests.integration.node.harness import ScenarioCluster, first_container, pod
from tests.support.busybox import static_busybox

IMAGE, STRANGER_IMAGE = "localhost/broken:1", "localhost/stranger:1"
CASES: dict[str, tuple[dict[str, Any], StartFailure]] = {
    "missing": ({"command": ["none"]}, StartFailure.NOT_FOUND),
    "missing-path": ({"command": ["/none"]}, StartFailure.NOT_FOUND),
    "line": ({"command": ["sh -c true"]}, StartFailure.WHOLE_LINE),
    "mode": ({"command": ["/plain"]}, StartFailure.NOT_EXECUTABLE),
    "foreign": ({"command": ["/foreign"]}, StartFailure.FORMAT),
    "crlf": ({"command": ["/crlf"]}, StartFailure.INTERPRETER),
    "env": ({"command": ["/env-crlf"]}, StartFailure.INTERPRETER),
    "mount": ({"volumeMounts": [{"name": "v", "mountPath": "/plain"}]}, StartFailure.MOUNT_TYPE),
    "user": ({"image": STRANGER_IMAGE}, StartFailure.UNKNOWN_USER),
}


async def start_failures(world: ScenarioCluster) -> None:
    """Each usual mistake leaves a message in the pod's status that tells it from the others."""
    busybox = await asyncio.to_thread(static_busybox().read_bytes)
    entries = [
        LayerEntry("bin/busybox", busybox, 0o755),
        *(LayerEntry(f"bin/{applet}", link="busybox") for applet in ("sh", "env")),
        LayerEntry("etc/passwd", b"root:x:0:0::/:/bin/sh\n"),
        LayerEntry("plain", b"#!/bin/sh\n"),
        # The machine type of this ELF header is no real one, so no emulator runs it.
        LayerEntry("foreign", busybox[:18] + b"\xfe\x7f" + busybox[20:4096], 0o755),
        LayerEntry("crlf", b"#!/bin/sh\r\n", 0o755),
        LayerEntry("env-crlf", b"#!/bin/env sh\r\n", 0o755),
    ]
    for image, user in ((IMAGE, ""), (STRANGER_IMAGE, "stranger")):
        path = world.directory / "broken.tar"
        config = archive.ImageConfig(["sh"], {"PATH": "/bin"}, user=user)
        path.write_bytes(archive.build(image, entries, config))
        await containerd.import_image(world.socket, path)
    for name, (fields, expected) in CASES.items():
        main, volumes = {"name": "main", "image": IMAGE, **fields}, [{"name": "v", "emptyDir": {}}]
        await world.create(pod(f"start-{name}", main, volumes=volumes, restartPolicy="Never"))
        failed = await world.wait_for_pod(f"start-{name}", _message, "failing with a message")
        assert classify(_message(failed)) is expected, (name, _message(failed))


def _message(current: core.Pod) -> str:
    state = first_container(current).state
    is_rejected = state.waiting.reason == "CreateContainerError"
    return str(state.waiting.message if is_rejected else state.terminated.message)


SCENARIOS = (start_failures,)
