"""The names that the Rotation service and its clients share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum

SERVICE = "holdfast.api.rpc.v1.Rotation"
LIST = f"/{SERVICE}/ListCredentials"
ROTATE = f"/{SERVICE}/Rotate"
TRUST_BUNDLE = f"/{SERVICE}/GetTrustBundle"
SYNC = f"/{SERVICE}/SyncAuthority"

OVERLAP_S_DEFAULT = 120
"""Long enough for a node to rewrite a pod's files, and for client-go to read them again."""
OVERLAP_S_MAX = 365 * 86400


class RotatedKey(StrEnum):
    """The keys that can be rotated."""

    CA = "ca"
    TOKENS = "token-key"
    ENCRYPTION = "encryption-key"


class RotationPhase(StrEnum):
    """The phases of a rotation, in order."""

    PREPARING = "Preparing"
    TRUSTING = "Trusting"
    REISSUING = "Reissuing"
    OVERLAPPING = "Overlapping"
    SWITCHING = "Switching"
    RETIRING = "Retiring"
    REENCRYPTING = "Reencrypting"
    COMPLETED = "Completed"


class RotationWaitReason(StrEnum):
    """What a rotation can wait for."""

    CONTROL_NODES = "control-nodes"
    NODES = "nodes"
    PODS = "pods"
    USERS = "users"
    SECRETS = "secrets"
    CLIENTS = "clients"
    FEDERATION = "federation"
    OVERLAP = "overlap"
    ENCRYPTION = "encryption"


SKIPPABLE: dict[str, tuple[str, ...]] = {
    RotatedKey.CA: ("nodes", "pods", "users", "clients", "federation"),
    RotatedKey.TOKENS: ("nodes", "pods", "secrets"),
    RotatedKey.ENCRYPTION: (),
}
"""For each key, the waits that an administrator may skip."""
COMMANDS: dict[str, str] = {
    RotatedKey.CA: "holdfast cluster rotate-ca",
    RotatedKey.TOKENS: "holdfast cluster rotate-token-key",
    RotatedKey.ENCRYPTION: "holdfast cluster rotate-key",
}
TITLES: dict[str, str] = {
    RotatedKey.CA: "the CA",
    RotatedKey.TOKENS: "the token signing key",
    RotatedKey.ENCRYPTION: "the encryption key",
}
