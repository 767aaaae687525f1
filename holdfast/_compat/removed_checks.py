"""What `holdfast check` had in earlier releases. Only `renamed.toml` refers to them."""

from __future__ import annotations

from holdfast.api.outside_programs import CONTAINERD
from holdfast.cli.checks.collectors.sources import cluster_collectors
from holdfast.cli.checks.table import check_registry

CHECKS = tuple(check_registry().checks)
CLUSTER = cluster_collectors()
CONTAINERD_MIN = CONTAINERD.minimum_numbers


def is_old_containerd(version: str) -> bool:
    """Return whether this version of the default runtime is too old for the node agent."""
    return CONTAINERD.is_too_old(version)
