"""From when a CronJob's runs are due, and the Job with which a user runs it outside its schedule.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api import codec, kinds
from holdfast.api.objects import owners
from holdfast.api.values import times

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import CronJob
    from holdfast.api.objects.skeletons import Tree

SCHEDULED_SINCE = "holdfast.dev/scheduled-since"
"""On an application's CronJob: when it was last resumed or given another schedule."""


def due_after(cron_job: CronJob) -> int:
    """Return the Unix time after which a CronJob's runs have yet to start.

    Without `SCHEDULED_SINCE`, a run that was missed for any reason is due, as in Kubernetes.
    """
    metadata, since = cron_job.metadata, 0
    with contextlib.suppress(ValueError):
        since, _ = times.parse_time(metadata.annotations.get(SCHEDULED_SINCE, ""))
    return max(
        since, cron_job.status.lastScheduleTime.seconds or metadata.creationTimestamp.seconds
    )


def manual_job(cron_job: CronJob, naming: Mapping[str, str]) -> Tree:
    """Return a Job that a CronJob owns, but that does not count as one of its scheduled runs.

    `naming` has the Job's `name` or `generateName`.
    """
    template = codec.to_json(cron_job.spec.jobTemplate)
    given = template.get("metadata", {})
    owner = owners.controller_reference(kinds.by_resource("cronjobs.batch"), cron_job)
    metadata = {
        **naming,
        "labels": given.get("labels", {}),
        "annotations": {
            "cronjob.kubernetes.io/instantiate": "manual",
            **given.get("annotations", {}),
        },
        "ownerReferences": [codec.to_json(owner)],
    }
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template["spec"]}
