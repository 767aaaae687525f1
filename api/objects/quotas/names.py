"""The resource names in quotas and LimitRanges, such as "limits.cpu" and "count/jobs.batch".

Source: pkg/apis/core/helper and ValidateResourceQuotaResourceName.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.objects.pods.resources import HUGE_PAGES, QUOTA_PREFIX, is_extended
from holdfast.api.values import names
from holdfast.system.structures.sized_caches import sized_cache

QUOTAS = "resourcequotas"
"""The API resource of ResourceQuotas."""
COUNT = "count/"
"""The prefix of object counts, as in "count/deployments.apps"."""
LIMITS_PREFIX = "limits."
COMPUTED = ("cpu", "memory", "ephemeral-storage")
"""The compute resources, which containers request and limit."""
OF_CLASS = ".storageclass.storage.k8s.io/"
"""The infix of per-class names, as in "gold.storageclass.storage.k8s.io/requests.storage"."""
DEVICE_CLAIMS = "resourceclaims.resource.k8s.io"
"""The API resource of ResourceClaims, which request devices."""
OF_DEVICES = ".deviceclass.resource.k8s.io/devices"
"""The suffix of the name that counts the devices of one device class."""
CLAIMS, CLAIMED = "persistentvolumeclaims", "requests.storage"
"""The names for the number of PersistentVolumeClaims, and for the storage that they request."""
OF_CLAIMS = (CLAIMS, CLAIMED)
"""The names that can also be limited per storage class."""
NODE_PORTS, LOAD_BALANCERS = "services.nodeports", "services.loadbalancers"
COUNTED = {
    "pods": "pods",
    "services": "services",
    NODE_PORTS: "services",
    LOAD_BALANCERS: "services",
    CLAIMS: CLAIMS,
    "configmaps": "configmaps",
    "replicationcontrollers": "replicationcontrollers",
    QUOTAS: QUOTAS,
    "secrets": "secrets",
}
"""The standard names for object and port counts, each with the API resource that it applies to."""
PODS = frozenset(
    (
        "pods",
        *COMPUTED,
        *(QUOTA_PREFIX + name for name in COMPUTED),
        *(LIMITS_PREFIX + name for name in COMPUTED),
    )
)
"""The standard quota names that pods count against."""
STANDARD = PODS | COUNTED.keys() | {CLAIMED}
NEEDED = frozenset(
    ("cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory")
)
"""If a quota limits one of these names, every container must set that request or limit."""


def is_huge(name: str) -> bool:
    """Return whether the name is for huge pages: "hugepages-2Mi" or "requests.hugepages-2Mi"."""
    return name.removeprefix(QUOTA_PREFIX).startswith(HUGE_PAGES)


def is_standard(name: str) -> bool:
    """Return whether the name is one of Kubernetes' standard quota resources."""
    return name in STANDARD or is_huge(name)


def is_integer(name: str) -> bool:
    """Return whether the resource's quantity must be an integer."""
    extended = is_extended(name) and not name.startswith(QUOTA_PREFIX)
    return name in COUNTED or extended


@sized_cache(1024)
def name_error(name: str) -> str:
    """Return why a resource name is invalid, or ""."""
    if error := names.qualified(name):
        return error
    if "/" in name or is_standard(name) or name == "storage":
        return ""
    return "must be a standard resource type or fully qualified"


@sized_cache(1024)
def resource_of(name: str) -> str:
    """Return the API resource, such as "pods", whose objects count against a quota name, or ""."""
    if name.startswith(COUNT):
        return name.removeprefix(COUNT)
    if name in PODS or is_huge(name):
        return "pods"
    if name == CLAIMED or name.endswith(
        tuple(OF_CLASS + claim_resource for claim_resource in OF_CLAIMS)
    ):
        return CLAIMS
    if name.endswith(OF_DEVICES):
        return DEVICE_CLAIMS
    if name.startswith(QUOTA_PREFIX) and is_extended(name):
        return "pods"
    return COUNTED.get(name, "")
