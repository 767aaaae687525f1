"""Only an emptyDir that a running pod can use stops a drain, or is missed in a backup."""

import pytest

from holdfast.api.core.v1.core_pb2 import PodSpec
from holdfast.api.objects.pods import scratch

MOUNTING = {"volumeMounts": [{"name": "tools"}]}


@pytest.mark.parametrize(
    ("init", "main", "expected"),
    [
        (MOUNTING, {}, True),
        (MOUNTING, MOUNTING | {"name": "main"}, False),
        (MOUNTING | {"restartPolicy": "Always"}, {}, False),
        ({}, {}, False),
    ],
)
def test_a_volume_of_init_containers_holds_no_data(init, main, expected):
    volumes = [{"name": "tools", "volumeSource": {"emptyDir": {}}}]
    spec = PodSpec(initContainers=[init], containers=[main], volumes=volumes)
    assert scratch.is_only_for_start(spec, spec.volumes[0]) == expected
