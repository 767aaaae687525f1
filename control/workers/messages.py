"""The names and values that a control process and its API workers exchange.

Both ends run the same release, so nothing here is versioned.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.rpc.v1 import resources_pb2 as wire

if TYPE_CHECKING:
    from holdfast.control.access.oidc.settings import OidcIssuer
    from holdfast.control.audit.policy import AuditPolicy
    from holdfast.control.registry import AddressRanges

WRITE_MESSAGES: dict[str, tuple[Any, Any]] = {
    "create": (wire.CreateRequest, wire.ObjectReply),
    "update": (wire.UpdateRequest, wire.ObjectReply),
    "patch": (wire.PatchRequest, wire.ObjectReply),
    "delete": (wire.DeleteRequest, wire.ObjectReply),
    "delete_collection": (wire.DeleteCollectionRequest, wire.DeleteCollectionReply),
}
"""The request and reply types of the methods of `ApiVerbs` that a worker may have run for it."""
REVISION_BYTES = 8
"""The size of the shared memory in which the control process publishes its revision."""

FeedRow = tuple[str, str, str, bytes | None, int, int]
"""An object or a change: resource, namespace, name, value, revision, and revision of creation.

It is a plain tuple, because that is pickled ten times as fast as a named one.
"""


class WorkerSettings(NamedTuple):
    """What a worker needs to know once. It includes secrets, so it is only sent over the link."""

    ca_certificate_pem: bytes
    ca_key_pem: bytes
    """For the serving certificate, and for the credentials with which a follower forwards."""
    certificate_names: tuple[str, ...]
    ranges: AddressRanges
    issuers: tuple[OidcIssuer, ...]
    has_dashboard: bool
    audit_policy: AuditPolicy | None


class ControlNodeState(NamedTuple):
    """The role of the control node, which workers receive in order with the changes."""

    cluster_id: str = ""
    member: int = 0
    """This control node's ID."""
    leader: int = 0
    """The leader's ID, or 0 if it is unknown."""
    leads: bool = False
    term: int = 0
    alone: bool = False
    """Whether this is the only member, so that no other can acknowledge a write."""
    is_serving: bool = False
    """False until the control node has caught up, and once it has been removed."""
    addresses: tuple[str, ...] = ()
    """The mutual TLS addresses of all control nodes."""
    ca_keys_pem: bytes = b""
    """The CA's keyring, to which a rotation adds a key before it stores the certificate."""
