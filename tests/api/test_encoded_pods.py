"""Compare the encoding of pods by their shape with `derived.fill` and the codec."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api import codec, kinds
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.managedfields import derived, pods

KIND = kinds.by_resource("pods")


def some_of(**fields: st.SearchStrategy[Any]) -> st.SearchStrategy[dict[str, Any]]:
    return st.fixed_dictionaries({}, optional=fields)


def few(**fields: st.SearchStrategy[Any]) -> st.SearchStrategy[list[dict[str, Any]]]:
    return st.lists(some_of(**fields), max_size=3)


TEXT = st.sampled_from(["", "-", "10.0.0.1", "fd00::2", 'é"\0%s'])
TIME = st.sampled_from([{}, {"seconds": 1}, {"seconds": 2}])
MAP = st.dictionaries(TEXT, TEXT, max_size=2)
CONTAINERS = few(name=TEXT, containerID=TEXT)
CHANGES = st.builds(
    Pod,
    metadata=some_of(
        generateName=TEXT,
        deletionTimestamp=TIME,
        labels=MAP,
        annotations=MAP,
        finalizers=st.just(["orphan", "a"]),
        ownerReferences=few(uid=TEXT),
        managedFields=few(
            manager=TEXT,
            time=TIME,
            subresource=st.sampled_from(["status", "binding", "resize"]),
        ),
    ),
    spec=some_of(nodeName=TEXT, hostname=TEXT, nodeSelector=MAP, priority=st.integers(-1, 1)),
    status=some_of(
        conditions=few(type=TEXT, reason=TEXT, lastProbeTime=TIME, lastTransitionTime=TIME),
        startTime=TIME,
        hostIP=TEXT,
        hostIPs=few(ip=TEXT),
        podIP=TEXT,
        podIPs=few(ip=TEXT),
        containerStatuses=CONTAINERS,
        initContainerStatuses=CONTAINERS,
    ),
)


def running_pod() -> Pod:
    return Pod(
        metadata={"name": "web", "uid": "1", "managedFields": [{"manager": "kubectl"}]},
        spec={"containers": [{"name": "main", "image": "web"}]},
        status={"phase": "Running"},
    )


@given(CHANGES)
def test_both_encodings_match_the_general_code(changes: Pod) -> None:
    changes.metadata.managedFields.add(manager="kubelet", subresource="status")
    data = codec.with_revision(running_pod().SerializeToString() + changes.SerializeToString(), 7)
    expected = Pod.FromString(data)
    derived.fill(expected, KIND)
    assert pods.encode(data, as_json=True) == (codec.to_json_bytes(expected, KIND), "1")
    encoded = pods.encode(data, as_json=False)
    assert encoded is not None
    assert Pod.FromString(encoded[0]) == expected
    assert len(encoded[0]) == expected.ByteSize()


@pytest.mark.parametrize("as_json", [True, False])
def test_other_pods_are_left_to_the_general_code(as_json: bool) -> None:
    tracked, unmanaged, large, owns_nothing = others = [running_pod() for _ in range(4)]
    derived.fill(tracked, KIND)
    unmanaged.metadata.ClearField("managedFields")
    large.metadata.annotations["a"] = "x" * derived.CACHED_BYTES_MAX
    owns_nothing.ClearField("spec")
    assert [pods.encode(pod.SerializeToString(), as_json=as_json) for pod in others] == [None] * 4
