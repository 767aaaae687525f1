"""The names, phases and reason codes of NodePools and NodeClaims.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum

POOLS = "nodepools.holdfast.dev"
CLAIMS = "nodeclaims.holdfast.dev"
POOL_LABEL = "holdfast.dev/node-pool"
"""Has the pool's name on its Nodes and NodeClaims."""
FINALIZER = "holdfast.dev/delete-machines"
ADOPTED_BY = "holdfast.dev/adopted-by"
"""The annotation with the ID of a restored cluster that may take over a pool's machines."""
SCALE_DOWN_DISABLED = "cluster-autoscaler.kubernetes.io/scale-down-disabled"
SIZE_MAX = 500
TRIGGERED, NOT_TRIGGERED = "TriggeredScaleUp", "NotTriggerScaleUp"
"""The reasons of the Events about waiting pods, as in Kubernetes' cluster autoscaler."""


class NodeClaimPhase(StrEnum):
    """The stage of a machine's life. The only way back is from `DRAINING` to `RUNNING`."""

    PENDING = "Pending"
    """The provider has not been called."""
    CREATING = "Creating"
    """The provider may have been called, and will not be asked for this machine again."""
    JOINING = "Joining"
    RUNNING = "Running"
    DRAINING = "Draining"
    DELETING = "Deleting"


STARTING = (NodeClaimPhase.PENDING, NodeClaimPhase.CREATING, NodeClaimPhase.JOINING)
LEAVING = (NodeClaimPhase.DRAINING, NodeClaimPhase.DELETING)


class NodeClaimReason(StrEnum):
    """Why a machine is in its phase."""

    ORDERED = "Ordered"
    JOINED = "Joined"
    DRAIN_CANCELLED = "DrainCancelled"
    IDLE = "Idle"
    OVER_LIMIT = "OverLimit"
    RELEASED = "Released"
    """Its NodeClaim or its pool was deleted."""
    DEAD = "Dead"
    CREATE_FAILED = "CreateFailed"
    JOIN_FAILED = "JoinFailed"
    LATE = "CreatedLate"


FAILURES = (NodeClaimReason.CREATE_FAILED, NodeClaimReason.JOIN_FAILED)


class NodePoolReason(StrEnum):
    """Why a pool adds no machine."""

    RESTORED = "Restored"
    PROVIDER_FAILING = "ProviderFailing"
    NODES_SILENT = "NodesSilent"
    BACKOFF = "BackOff"
    DELETING = "Deleting"
    MAX_SIZE = "MaxSizeReached"
    COST_LIMIT = "CostLimitReached"
