"""What quotas and limit ranges can be about, by name: "limits.cpu", "pods", "count/jobs.batch".

Pure module. Source: pkg/apis/core/helper and ValidateResourceQuotaResourceName.
"""

from __future__ import annotations

from functools import lru_cache

from holdfast.api import names
from holdfast.api.objects.pods.resources import HUGE_PAGES, QUOTA_PREFIX, is_extended

QUOTAS = "resourcequotas"
COUNT = "count/"
"""And a resource: "count/deployments.apps"."""
LIMITS_PREFIX = "limits."
COMPUTED = ("cpu", "memory", "ephemeral-storage")
OF_CLASS = ".storageclass.storage.k8s.io/"
"""Behind the name of a storage class, before one of OF_CLAIMS."""
DEVICE_CLAIMS = "resourceclaims.resource.k8s.io"
OF_DEVICES = ".deviceclass.resource.k8s.io/devices"
CLAIMS, CLAIMED = "persistentvolumeclaims", "requests.storage"
OF_CLAIMS = (CLAIMS, CLAIMED)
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
"""What is counted in whole pieces, and of which resource."""
PODS = frozenset(
    (
        "pods",
        *COMPUTED,
        *(QUOTA_PREFIX + name for name in COMPUTED),
        *(LIMITS_PREFIX + name for name in COMPUTED),
    )
)
"""What is measured of pods."""
STANDARD = PODS | COUNTED.keys() | {CLAIMED}
NEEDED = frozenset(
    ("cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory")
)
"""What every container must say of itself where a quota is about it."""


def is_huge(name: str) -> bool:
    """Whether it is huge pages: "hugepages-2Mi" or "requests.hugepages-2Mi"."""
    return name.removeprefix(QUOTA_PREFIX).startswith(HUGE_PAGES)


def is_standard(name: str) -> bool:
    """Whether Kubernetes knows it by this name."""
    return name in STANDARD or is_huge(name)


def is_whole(name: str) -> bool:
    """Whether there are only whole pieces of it."""
    extended = is_extended(name) and not name.startswith(QUOTA_PREFIX)
    return name in COUNTED or extended


@lru_cache(maxsize=1024)
def fault(name: str) -> str:
    """What is wrong with the name of any resource, "" = nothing."""
    if broken := names.qualified(name):
        return broken
    if "/" in name or is_standard(name) or name == "storage":
        return ""
    return "must be a standard resource type or fully qualified"


@lru_cache(maxsize=1024)
def resource_of(name: str) -> str:
    """Whose objects use it: "pods", "deployments.apps"; "" = nothing does."""
    if name.startswith(COUNT):
        return name.removeprefix(COUNT)
    if name in PODS or is_huge(name):
        return "pods"
    if name == CLAIMED or name.endswith(tuple(OF_CLASS + what for what in OF_CLAIMS)):
        return CLAIMS
    if name.endswith(OF_DEVICES):
        return DEVICE_CLAIMS
    if name.startswith(QUOTA_PREFIX) and is_extended(name):
        return "pods"
    return COUNTED.get(name, "")
