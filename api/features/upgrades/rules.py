"""Defaulting and validation of ClusterUpgrades.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api import release
from holdfast.api.features.upgrades import upgrades
from holdfast.api.features.upgrades.upgrades import UpgradeAction
from holdfast.api.messages import set_defaults
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade

_FORMAT_MAX = 1000


def name_rule(name: str) -> str:
    """Return why a name is invalid. The number lets only one of two rival upgrades start."""
    is_valid = re.fullmatch(upgrades.NAME_PREFIX + "[1-9][0-9]{0,8}", name)
    return "" if is_valid else f"must be {upgrades.NAME_PREFIX}NUMBER"


def default(upgrade: ClusterUpgrade) -> None:
    """Fill in the action and the parallelism."""
    set_defaults(upgrade.spec, action=UpgradeAction.UPGRADE, parallelism=1)


def validate(upgrade: ClusterUpgrade, errors: FieldErrors) -> None:
    """Validate the spec. The release and the checksums become file names on every machine."""
    spec = upgrade.spec
    if not spec.clusterID:
        errors.required("spec.clusterID")
    if not re.fullmatch(r"[0-9][0-9A-Za-z.+~_-]{0,127}", spec.release):
        errors.invalid("spec.release", spec.release, "must be the name of a release")
    errors.between("spec.dataFormat", spec.dataFormat, release.FIRST, _FORMAT_MAX)
    errors.one_of("spec.action", spec.action, tuple(UpgradeAction))
    errors.not_negative("spec.attempt", spec.attempt)
    errors.between("spec.parallelism", spec.parallelism, 1, upgrades.PARALLELISM_MAX)
    for index, name in enumerate(spec.skippedMachines):
        errors.name(f"spec.skippedMachines[{index}]", name, names.subdomain(name))
    if not spec.packages:
        errors.required("spec.packages")
    seen: set[str] = set()
    for index, package in enumerate(spec.packages):
        path, architecture = f"spec.packages[{index}]", package.architecture
        errors.name(f"{path}.architecture", architecture, names.subdomain(architecture))
        errors.unique(f"{path}.architecture", architecture, seen)
        if not re.fullmatch(upgrades.SHA256_PATTERN, package.sha256):
            detail = "must be 64 lowercase hexadecimal digits"
            errors.invalid(f"{path}.sha256", package.sha256, detail)


def validate_update(old: ClusterUpgrade, new: ClusterUpgrade, errors: FieldErrors) -> None:
    """Reject another target, and an action that the upgrade's state does not allow."""
    for field in ("clusterID", "release", "dataFormat", "packages"):
        if getattr(old.spec, field) != getattr(new.spec, field):
            errors.forbidden(f"spec.{field}", "is immutable: start another upgrade")
    if new.spec.attempt < old.spec.attempt:
        errors.forbidden("spec.attempt", "can only increase")
    if obstacle := upgrades.why_not(old, new.spec.action):
        errors.forbidden("spec.action", obstacle)
