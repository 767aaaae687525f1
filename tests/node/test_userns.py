"""Test the allocation of host ID ranges to pods with user namespaces."""

from __future__ import annotations

import shutil

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node import userns
from holdfast.node.specs import builder
from holdfast.node.specs.environment import ContainerConfigError
from tests.node.specs.places import PLACE


def pod(uid: str, **spec: bool) -> core.Pod:
    message = core.Pod(spec=core.PodSpec(**spec))
    message.metadata.uid = uid
    return message


def test_pod_keeps_an_exclusive_id_range_until_it_is_removed(tmp_path):
    first, second = pod("a", hostUsers=False), pod("b", hostUsers=False)
    assert userns.first_host_id(first, tmp_path) == 65536
    assert userns.first_host_id(second, tmp_path) == 131072
    assert userns.first_host_id(first, tmp_path) == 65536, "a pod keeps its range"
    shutil.rmtree(tmp_path / "a")
    assert userns.first_host_id(pod("c", hostUsers=False), tmp_path) == 65536, "a range is reused"


@pytest.mark.parametrize("spec", [{}, {"hostUsers": True}])
def test_host_users_pods_get_no_id_range(tmp_path, spec):
    assert userns.first_host_id(pod("a", **spec), tmp_path) == 0
    assert not (tmp_path / "a").exists()


def test_runtime_without_user_namespaces_is_an_error():
    with pytest.raises(ContainerConfigError, match="no user namespaces"):
        builder.build_sandbox_spec(pod("a", hostUsers=False), 0, PLACE, 65536)


def test_a_damaged_record_keeps_no_pod_from_starting(tmp_path):
    userns.first_host_id(pod("a", hostUsers=False), tmp_path)
    (tmp_path / "a" / userns.FILE).write_text("")
    ranges = {userns.first_host_id(pod(uid, hostUsers=False), tmp_path) for uid in "ba"}
    assert ranges == {65536, 131072}
