"""What the built-in objects of a new cluster get from a backup."""

import pytest

from holdfast.api.bulk.batching import CRD_RESOURCE
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import RESTORED_FROM
from holdfast.api.features.network import cluster_network
from holdfast.api.objects.dns_service import FORWARD_ANNOTATION
from holdfast.api.objects.gateway_settings import HEADER_SIZE, HSTS, INITIAL
from holdfast.api.objects.host_ports import HOST_PORTS_ANNOTATION as PORTS
from holdfast.api.objects.storage import claims
from tests.features.backups.restore.saved_objects import WHOLE, prepare, saved

NEW = {"uid": "new", "managedFields": [{"manager": "system:controller:bootstrap"}]}
EDITED = {"managedFields": [{"manager": "kubectl"}]}


def written(old, new):
    """Return what a restore of the object `old` writes over `new`, or None."""
    items = plan.decide(prepare(old), WHOLE, new, ()).with_action(*plan.WRITES)
    return items[0].tree if items else None


@pytest.mark.parametrize(
    ("old", "new", "merged"),
    [
        (INITIAL | {PORTS: "80"}, INITIAL, INITIAL | {PORTS: "80"}),
        ({PORTS: "80,53/udp"}, {PORTS: "80,443"}, {PORTS: "80,443,53/udp"}),
        ({HSTS: "off"}, INITIAL, {HSTS: "off"}),
        ({}, INITIAL, {}),
        ({HEADER_SIZE: "16k", "a": "b"}, {HEADER_SIZE: "64k"}, {HEADER_SIZE: "64k", "a": "b"}),
    ],
)
def test_the_settings_of_kube_system_are_merged_once_and_only_into_another_cluster(
    old, new, merged
):
    def system(annotations, **metadata):
        return saved("namespaces", "kube-system", "", {"annotations": annotations, **metadata})

    result = written(system(old), system(new, **NEW))["metadata"]["annotations"]
    assert result == merged | {RESTORED_FROM: "nightly"}
    assert written(system(old), system(result, **NEW)) is None
    assert written(system(old), system(new)) is None


def test_the_dns_service_gets_its_rules_and_keeps_its_spec():
    key, rules = ("services", "kube-dns", "kube-system"), {FORWARD_ANNOTATION: "a=192.0.2.1"}
    old = saved(*key, {"annotations": rules}, spec={"clusterIP": "10.0.0.10"})
    tree = written(old, saved(*key, NEW, spec={"clusterIP": "10.9.0.10"}))
    assert tree["metadata"]["annotations"].items() > rules.items()
    assert tree["spec"] == {"clusterIP": "10.9.0.10"}


@pytest.mark.parametrize(
    ("old", "new", "result"),
    [("WireGuard", "Auto", "WireGuard"), ("None", "Auto", None), ("WireGuard", "None", None)],
)
def test_encryption_is_only_turned_on(old, new, result):
    key = cluster_network.RESOURCE, cluster_network.NAME, ""
    tree = written(
        saved(*key, spec={"encryption": old}), saved(*key, NEW, spec={"encryption": new})
    )
    assert (tree and tree["spec"]["encryption"]) == result


@pytest.mark.parametrize(("autoupdate", "names"), [("true", "ba"), ("false", "a")])
def test_an_edited_default_binding_comes_back(autoupdate, names):
    key = "clusterrolebindings.rbac.authorization.k8s.io", "cluster-admin", ""
    default = {"labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}}
    choice = {"annotations": {"rbac.authorization.kubernetes.io/autoupdate": autoupdate}}
    old = saved(*key, default | EDITED | choice, roleRef={}, subjects=[{"name": "a"}])
    tree = written(old, saved(*key, default | NEW, roleRef={}, subjects=[{"name": "b"}]))
    assert "".join(subject["name"] for subject in tree["subjects"]) == names


@pytest.mark.parametrize(
    ("resource", "old", "new", "field", "is_written"),
    [
        (claims.CLASSES, {}, NEW, "allowVolumeExpansion", True),
        (claims.CLASSES, {}, NEW | EDITED, "allowVolumeExpansion", False),
        (claims.CLASSES, {}, NEW, "provisioner", False),
        (CRD_RESOURCE, EDITED, NEW, "spec", True),
        (CRD_RESOURCE, {}, NEW, "spec", False),
    ],
)
def test_only_an_untouched_built_in_object_is_replaced(resource, old, new, field, is_written):
    key = resource, "standard", ""
    assert bool(written(saved(*key, old, **{field: "other"}), saved(*key, new))) == is_written


def test_the_labels_of_the_old_nodes_are_named():
    node = saved("nodes", "n1", "", {"labels": {"disk": "ssd", "kubernetes.io/os": "linux"}})
    assert prepare(node).node_labels == {"disk=ssd": "n1"}
