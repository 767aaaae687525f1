"""Test that unsupported fields are rejected by name, never accepted and ignored.

The fixture `validator` (see conftest.py) defaults and validates a manifest as the API server does.
Its method `unsupported` returns the errors for fields that Holdfast does not support.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError, CauseReason, Reason
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.objects import field_support
from holdfast.control.validation import objects

POD_ROWS: list[tuple[dict[str, Any], str]] = [
    (
        {"ephemeralContainers": [{"name": "d", "resources": {"claims": [{"name": "c"}]}}]},
        "spec.ephemeralContainers[0].resources.claims",
    ),
    ({"os": {"name": "windows"}}, "spec.os.name"),
    (
        {"securityContext": {"seLinuxChangePolicy": "MountOption"}},
        "spec.securityContext.seLinuxChangePolicy",
    ),
    ({"volumes": [{"name": "v", "iscsi": {"lun": 1}}]}, "spec.volumes[0].iscsi"),
    (
        {"volumes": [{"name": "v", "projected": {"sources": [{"clusterTrustBundle": {}}]}}]},
        "spec.volumes[0].projected.sources[0].clusterTrustBundle",
    ),
    ({"overhead": {"example.com/gpu": "1"}}, "spec.overhead[example.com/gpu]"),
]

CONTAINER_ROWS: list[tuple[dict[str, Any], str]] = [
    ({"resources": {"claims": [{"name": "c"}]}}, "resources.claims"),
    (
        {"securityContext": {"windowsOptions": {"hostProcess": True}}},
        "securityContext.windowsOptions",
    ),
    (
        {"env": [{"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v2"}}}]},
        "env[0].valueFrom.fieldRef.apiVersion",
    ),
]


def _paths(causes: list[str]) -> list[str]:
    return [cause.split(": ")[0] for cause in causes]


@pytest.mark.parametrize(("spec", "path"), POD_ROWS)
def test_pods(validator: Any, pod: Callable[..., Any], spec: Any, path: str) -> None:
    assert _paths(validator.unsupported("pods", pod(**spec))) == [path]


@pytest.mark.parametrize(("fields", "path"), CONTAINER_ROWS)
def test_containers(validator: Any, container: Callable[..., Any], fields: Any, path: str) -> None:
    assert _paths(validator.unsupported("pods", container(**fields))) == [
        f"spec.containers[0].{path}"
    ]


def test_pod_templates_are_checked(validator: Any, deployment: Callable[..., Any]) -> None:
    tree = deployment()
    tree["spec"]["template"]["spec"]["os"] = {"name": "windows"}
    assert _paths(validator.unsupported("deployments.apps", tree)) == ["spec.template.spec.os.name"]


@pytest.mark.parametrize(
    ("resource", "tree", "path"),
    [
        ("secrets", {"type": "bootstrap.kubernetes.io/token"}, "type"),
        ("namespaces", {"spec": {"finalizers": ["mine/x"]}}, "spec.finalizers[0]"),
        ("nodes", {"spec": {"configSource": {}}}, "spec.configSource"),
        (
            "endpointslices.discovery.k8s.io",
            {
                "endpoints": [{"addresses": [], "deprecatedTopology": {"a": "b"}}],
                "ports": [],
                "addressType": "IPv4",
            },
            "endpoints[0].deprecatedTopology",
        ),
        ("leases.coordination.k8s.io", {"spec": {"strategy": "x"}}, "spec.strategy"),
    ],
)
def test_other_kinds(validator: Any, resource: str, tree: Any, path: str) -> None:
    assert _paths(validator.unsupported(resource, tree)) == [path]


def test_zero_values_and_status_are_not_refused(validator: Any, pod: Callable[..., Any]) -> None:
    tree = pod(hostPID=False, priority=0, shareProcessNamespace=False, hostUsers=True)
    tree["status"] = {"resourceClaimStatuses": [{"name": "x"}], "resize": "Proposed"}
    assert validator.unsupported("pods", tree) == []


def test_unsupported_kind_is_rejected_by_name() -> None:
    kind = kinds.by_resource("componentstatuses")
    with pytest.raises(ApiError) as excinfo:
        objects.default(kind, core_pb2.ComponentStatus())
    assert excinfo.value.message == "ComponentStatus (v1) is not supported yet"
    assert excinfo.value.reason is Reason.NOT_BUILT


def test_error_lists_the_supported_values(validator: Any) -> None:
    kind, message = validator.read("endpointslices.discovery.k8s.io", {"addressType": "FQDN"})
    (cause,) = objects.unsupported_fields(kind, message)
    assert cause.reason is CauseReason.NOT_BUILT
    assert cause.message == '"FQDN" is not supported yet (supported: IPv4, IPv6)'


def test_error_explains_a_removed_volume_type(validator: Any, pod: Callable[..., Any]) -> None:
    (text,) = validator.unsupported(
        "pods", pod(volumes=[{"name": "v", "glusterfs": {"path": "p"}}])
    )
    assert text.endswith("Kubernetes has removed this volume type; use a CSI driver instead")


def test_the_table_names_fields_that_exist() -> None:
    files = {meta_pb2.DESCRIPTOR, *(kind.message.DESCRIPTOR.file for kind in kinds.all_kinds())}
    files_by_package = {file.package.removeprefix("holdfast.api."): file for file in files}

    def fields(name: str) -> set[str]:
        package, _, message = name.rpartition(".")
        return set(files_by_package[package].message_types_by_name[message].fields_by_name)

    for name, supported in field_support.SUPPORTED_FIELDS.items():
        assert set(supported.split()) <= fields(name), name
    for key in (
        *field_support.SUPPORTED_VALUES,
        *field_support.REJECTED_VALUES,
        *field_support.REASONS,
    ):
        name, _, field = key.rpartition(".")
        assert field in fields(name), key
        assert field not in field_support.SUPPORTED_FIELDS.get(name, "").split(), (
            f"{key} is listed twice"
        )


def test_invalid_value_is_not_reported_as_merely_unimplemented(
    validator: Any, pod: Callable[..., Any]
) -> None:
    ports = [{"containerPort": 80, "protocol": "tcp"}]
    kind, message = validator.read(
        "pods", pod(containers=[{"name": "c", "image": "i", "ports": ports}])
    )
    (cause,) = objects.check(kind, message)
    assert cause.message.startswith('Unsupported value: "tcp"')
