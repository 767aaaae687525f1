"""The tables that `holdfast check` had in release 0.2.0. Only `renamed.toml` refers to them."""

from __future__ import annotations

from holdfast.cli.checks.collectors.sources import cluster_collectors
from holdfast.cli.checks.table import check_registry

CHECKS = tuple(check_registry().checks)
CLUSTER = cluster_collectors()
