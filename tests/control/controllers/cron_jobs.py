"""A CronJob in an in-memory cluster."""

from __future__ import annotations

from typing import Any

from tests.support.world import World

RESOURCE, JOBS = "cronjobs.batch", "jobs.batch"
HOUR = 3600


def cron_job(**spec: Any) -> dict[str, Any]:
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "w"}]}}
    wanted = {"schedule": "0 * * * *", "jobTemplate": {"spec": {"template": template}}, **spec}
    return {"metadata": {"name": "hourly", "namespace": "default"}, "spec": wanted}


def names(world: World) -> list[str]:
    return sorted(job.metadata.name for job in world.all(JOBS))
