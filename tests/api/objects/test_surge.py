"""Tests for whether a drain starts a Deployment's new pod before it stops the last old one."""

from __future__ import annotations

import pytest

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.core.v1.core_pb2 import Pod, VolumeSource
from holdfast.api.objects.surge import should_replace_first


@pytest.mark.parametrize(
    ("source", "is_read_only", "expected"),
    [
        (VolumeSource(emptyDir={}), False, True),
        (VolumeSource(hostPath={"path": "/srv"}), True, True),
        (VolumeSource(hostPath={"path": "/srv"}), False, False),
        (VolumeSource(nfs={"server": "nas", "path": "/"}), False, False),
    ],
)
def test_a_drain_starts_no_second_writer(
    source: VolumeSource, is_read_only: bool, expected: bool
) -> None:
    deployment, pod = Deployment(spec={"replicas": 1}), Pod()
    deployment.spec.strategy.rollingUpdate.maxSurge.intVal = 1
    pod.spec.volumes.add(name="data", volumeSource=source)
    pod.spec.containers.add().volumeMounts.add(name="data", readOnly=is_read_only)
    assert should_replace_first(deployment, [pod], ()) is expected
