"""Translation of a StorageClass with an in-tree provisioner into one for the matching CSI driver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects.storage.csi_migration.topology import CURRENT, DEPRECATED

if TYPE_CHECKING:
    from holdfast.api.storage.v1 import storage_pb2 as storage

FS_TYPE = "csi.storage.k8s.io/fstype"
_CALLS = (
    "provisioner",
    "controller-publish",
    "node-publish",
    "node-stage",
    "controller-expand",
    "node-expand",
)
"""The CSI calls for which a StorageClass can name a Secret."""
_VSPHERE = (
    "datastore",
    "diskformat",
    "hostfailurestotolerate",
    "forceprovisioning",
    "cachereservation",
    "diskstripes",
    "objectspacereservation",
    "iopslimit",
)
"""The in-tree vSphere parameters, which the driver takes with the suffix "-migrationparam"."""


class ClassTranslation(NamedTuple):
    """How to translate the classes of one in-tree provisioner."""

    driver: str
    zone: str = ""
    """The driver's topology key for zones, or "" if topology is not translated."""
    zoned: bool = False
    """Whether the parameters "zone" and "zones" are accepted."""
    renamed: Mapping[str, tuple[str, ...]] = {}
    """The driver's names for parameters, by their lower-case in-tree name."""
    more: Mapping[str, tuple[str, str]] = {}
    """An extra parameter (key, value) to add, by the in-tree parameter that triggers it.

    The entry under the key "" is always added.
    """
    strict: bool = False
    """Whether parameters that are not listed in `renamed` are dropped."""


def _secret_parameters(part: str) -> tuple[str, ...]:
    """Return the parameters for a Secret's `part` ("name" or "namespace"), one per CSI call."""
    return tuple(f"csi.storage.k8s.io/{call}-secret-{part}" for call in _CALLS)


_FS_TYPE = {"fstype": (FS_TYPE,)}
RULES: Mapping[str, ClassTranslation] = {
    "kubernetes.io/aws-ebs": ClassTranslation(
        "ebs.csi.aws.com",
        "topology.ebs.csi.aws.com/zone",
        zoned=True,
        renamed=_FS_TYPE,
        more={"iopspergb": ("allowautoiopspergbincrease", "true")},
    ),
    "kubernetes.io/azure-disk": ClassTranslation(
        "disk.csi.azure.com", "topology.disk.csi.azure.com/zone", zoned=True
    ),
    "kubernetes.io/azure-file": ClassTranslation("file.csi.azure.com"),
    "kubernetes.io/cinder": ClassTranslation(
        "cinder.csi.openstack.org", "topology.cinder.csi.openstack.org/zone", renamed=_FS_TYPE
    ),
    "kubernetes.io/gce-pd": ClassTranslation(
        "pd.csi.storage.gke.io", "topology.gke.io/zone", zoned=True, renamed=_FS_TYPE
    ),
    "kubernetes.io/portworx-volume": ClassTranslation(
        "pxd.portworx.com",
        renamed={
            f"openstorage.io/auth-secret-{part}": _secret_parameters(part)
            for part in ("name", "namespace")
        },
    ),
    "kubernetes.io/vsphere-volume": ClassTranslation(
        "csi.vsphere.vmware.com",
        "topology.csi.vmware.com/zone",
        renamed={
            **_FS_TYPE,
            "storagepolicyname": ("storagepolicyname",),
            **{name: (f"{name}-migrationparam",) for name in _VSPHERE},
        },
        more={"": ("csimigration", "true")},
        strict=True,
    ),
}
"""The translations by in-tree provisioner name."""


def storage_class(original: storage.StorageClass) -> storage.StorageClass:
    """Return an in-tree class translated for its CSI driver, and any other class unchanged.

    Raises ValueError if both the parameters and allowedTopologies specify zones.
    """
    rule = RULES.get(original.provisioner)
    if rule is None:
        return original
    copy = copy_of(original)
    copy.provisioner = rule.driver
    copy.parameters.clear()
    zones: list[str] = []
    for key, value in original.parameters.items():
        name = key.lower()
        if rule.zoned and name in ("zone", "zones"):
            zones = value.split(",") if name == "zones" else [value]
        else:
            default_keys = () if rule.strict else (key,)
            for new_key in rule.renamed.get(name, default_keys):
                copy.parameters[new_key] = value
        if name in rule.more:
            copy.parameters.update([rule.more[name]])
    if "" in rule.more:
        copy.parameters.update([rule.more[""]])
    if zones and original.allowedTopologies:
        raise ValueError("zones cannot be specified in both parameters and allowedTopologies")
    if zones:
        expression = copy.allowedTopologies.add().matchLabelExpressions.add(key=rule.zone)
        expression.values.extend(zones)
    if rule.zone:
        _rename_zone_keys(copy.allowedTopologies, rule)
    return copy


def _rename_zone_keys(terms: Iterable[core.TopologySelectorTerm], rule: ClassTranslation) -> None:
    """Replace Kubernetes' zone keys in topology terms with the driver's, in place."""
    for requirement in (expression for term in terms for expression in term.matchLabelExpressions):
        if requirement.key in (CURRENT.zone, DEPRECATED.zone):
            requirement.key = rule.zone
        if requirement.key == rule.zone and rule.driver == "disk.csi.azure.com":
            # In Azure regions without zones, Kubernetes used "0", "1" and so on as the zone,
            # where the driver uses the empty string.
            requirement.values[:] = [
                "" if value.isdecimal() else value for value in requirement.values
            ]
