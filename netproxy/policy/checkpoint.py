r"""Store a node's policy state on disk, so that its rules return without a control plane.

    "holdfast policy 1\n"  sha256 of the rest (32 bytes)  veths as JSON  "\n"  a PolicyUpdate

The veths are the pods' ports on the node's bridge.

The file exists only while the cluster has policies. A damaged one is ignored, because the leader is
the source of truth.
"""

from __future__ import annotations

import json
from hashlib import sha256
from typing import TYPE_CHECKING

import structlog

from holdfast.api.rpc.v1.policies_pb2 import PolicyUpdate
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

if TYPE_CHECKING:
    from pathlib import Path

    from holdfast.netproxy.policy.state import PolicyState

FILE_NAME = "netproxy.policy"
MAGIC = b"holdfast policy 1\n"
DIGEST_BYTES = 32

log = structlog.get_logger()


def encode(state: PolicyState) -> bytes:
    """Return the contents of the file, or b"" if there are no policies and so must be no file."""
    if not state.active:
        return b""
    body = json.dumps(state.veths).encode() + b"\n" + state.as_update().SerializeToString()
    return MAGIC + sha256(body).digest() + body


def save(directory: Path, content: bytes) -> None:
    """Replace the file atomically, or delete it if `content` is empty. Blocks. Raises OSError."""
    path = directory / FILE_NAME
    if not content:
        path.unlink(missing_ok=True)
        return
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    atomic_files.write(path, content, Durability.OLD_OR_NEW)


def restore(directory: Path, state: PolicyState) -> None:
    """Load the file into an empty state, if there is a valid one. Blocks."""
    path = directory / FILE_NAME
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        return
    except OSError as error:
        log.warning("ignoring an unreadable policy checkpoint", path=str(path), why=str(error))
        return
    body = content[len(MAGIC) + DIGEST_BYTES :]
    if content != MAGIC + sha256(body).digest() + body:
        log.warning("ignoring a damaged policy checkpoint", path=str(path))
        return
    veths, _, update = body.partition(b"\n")
    state.apply(PolicyUpdate.FromString(update))
    state.veths.update(json.loads(veths))
