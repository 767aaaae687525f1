"""Gives the drills' machines a small storage pool, and PostgreSQL on a replicated volume."""

from __future__ import annotations

from pathlib import Path
from string import Template

import yaml

from holdfast.api.objects.storage import replicated
from tests.integration.lifecycle import applications
from tests.machines.light import public_images
from tests.support.installed_cluster import FIRST, InstalledCluster

DISK_SIZE = "2Gi"
DATABASE_NODE = "node-1"


def set_up(cluster: InstalledCluster) -> None:
    """Create the pool and the StatefulSet `db`. The machines need `MachineSystem.storage`."""
    archive = cluster.copy(FIRST, public_images.archive("postgres:18"))
    cluster.holdfast("image", "import", "--node", DATABASE_NODE, archive)
    cluster.run(FIRST, "rm", archive)
    cluster.holdfast("storage", "enable", "--size", DISK_SIZE)
    template = Template(Path(applications.__file__).with_name("database.yaml").read_text())
    service, database = yaml.safe_load_all(template.substitute(node=DATABASE_NODE))
    database["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] = replicated.CLASS
    manifest = yaml.safe_dump_all([service, database])
    cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=9m", stdin=manifest)
