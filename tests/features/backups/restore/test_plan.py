"""What a restore plans for the objects of a backup."""

import pytest

from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.bulk.batching import CRD_RESOURCE
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restore import choice, exclusions, plan
from holdfast.api.features.backups.restore.objects import (
    RESTORED_FROM,
    RestoreScope,
)
from holdfast.api.features.backups.restore.plan import RestoreAction
from holdfast.api.features.federation import placements
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.storage import claims, replicated
from tests.features.backups.restore.saved_objects import (
    CLAIM_KEY,
    RENAMED,
    WHOLE,
    claim_with_volume,
    owned_by,
    prepare,
    saved,
)


@pytest.mark.parametrize(
    ("objects", "reason"),
    [
        (saved("nodes", "n1", ""), exclusions.OLD_CLUSTER),
        (saved("pods", "web-1", metadata=owned_by("ReplicaSet")), exclusions.GENERATED),
        (saved("pods", "once", status={"phase": "Succeeded"}), exclusions.HAPPENED),
        (saved("jobs.batch", "tick", metadata=owned_by("CronJob")), exclusions.GENERATED),
        (saved(claims.CLAIMS, "scratch", metadata=owned_by("Pod")), exclusions.GENERATED),
        (saved("configmaps", "kube-root-ca.crt"), exclusions.GENERATED),
        (saved("serviceaccounts", "default"), exclusions.GENERATED),
        (saved("services", "kubernetes", "default"), exclusions.GENERATED),
        (saved("operations.holdfast.dev", "flush"), exclusions.HAPPENED),
        (saved("federationmembers.holdfast.dev", "east", ""), exclusions.FEDERATION),
        (saved("secrets", "old", metadata={"deletionTimestamp": "x"}), exclusions.DELETED),
    ],
)
def test_an_object_is_left_out_with_a_reason(objects, reason):
    prepared = prepare(objects)
    assert not prepared.items
    assert [text for text, _ in prepared.skipped] == [reason]


def _shop(target):
    return saved("namespaces", "shop", "", {"labels": {template_namespaces.TEMPLATES_FOR: target}})


def test_a_placement_comes_back_without_its_status_and_records():
    objects = _shop("live") | saved(placements.RESOURCE, "web", spec={}, status={"objects": 1})
    objects |= saved(placements.PLACED, "web", "") | saved(placements.REPORTS, "web", "")
    namespace, placement = prepare(objects).items
    assert namespace.tree["metadata"]["labels"] == {template_namespaces.TEMPLATES_FOR: "live"}
    assert placement.tree.keys() == {"metadata", "spec"}


@pytest.mark.parametrize(
    ("in_backup", "in_cluster"),
    [
        (_shop("live"), saved("namespaces", "shop", "")),
        (saved("namespaces", "shop", ""), _shop("live")),
        (_shop("live"), _shop("staging")),
    ],
)
def test_templates_and_ordinary_objects_do_not_change_places(in_backup, in_cluster):
    with pytest.raises(ApiError, match="templates-for"):
        plan.decide(prepare(in_backup), WHOLE, in_cluster, ())


def test_data_and_secrets_precede_workloads_and_webhooks_come_last():
    resources = [
        CRD_RESOURCE,
        "namespaces",
        "secrets",
        "networkpolicies.networking.k8s.io",
        claims.CLAIMS,
        "statefulsets.apps",
        "databases.example.com",
        "validatingwebhookconfigurations.admissionregistration.k8s.io",
    ]
    objects = {
        key: tree for r in reversed(resources) for key, tree in saved(r, "x", spec={}).items()
    }
    assert [item.key.resource for item in prepare(objects).items] == resources


def test_what_an_operator_owns_is_created_without_the_old_owner():
    (item,) = prepare(saved("secrets", "password", metadata=owned_by("Database"))).items
    assert item.tree["metadata"].keys() == {"name", "namespace", "labels", "annotations"}


def test_a_finished_job_is_suspended_and_loses_its_old_selector():
    labels = {"batch.kubernetes.io/controller-uid": "old", "app": "x"}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}
    status = {"conditions": [{"type": "Complete", "status": "True"}]}
    (item,) = prepare(saved("jobs.batch", "migrate", spec=spec, status=status)).items
    assert item.tree["spec"] == {
        "suspend": True,
        "template": {"metadata": {"labels": {"app": "x"}}},
    }


def test_a_restore_keeps_a_stable_address_and_a_copy_leaves_it_to_the_original():
    objects = saved("services", "db", spec={"clusterIP": "None"})
    annotations = {"holdfast.dev/allocated-addresses": "10.0.0.9"}
    next(iter(objects.values()))["metadata"]["annotations"] = annotations
    (restored,) = prepare(objects, WHOLE).items
    assert annotations.items() <= restored.tree["metadata"]["annotations"].items()
    objects |= saved("configmaps", "settings", data={"url": "postgres://10.0.0.9/shop"})
    (copied,) = prepare(objects, RENAMED).items  # The ConfigMap would lead to the original.
    assert copied.key.name == "db"
    assert annotations.keys().isdisjoint(copied.tree["metadata"]["annotations"])


def test_a_renamed_namespace_takes_no_address_and_keeps_its_own_subjects():
    subjects = [{"name": "a", "namespace": "shop"}, {"name": "b", "namespace": "other"}]
    objects = saved("services", "web", spec={"clusterIP": "10.0.0.9", "ports": [{"nodePort": 1}]})
    objects |= saved("rolebindings.rbac.authorization.k8s.io", "r", subjects=subjects)
    service, binding = prepare(objects | saved("secrets", "s", "other"), RENAMED).items
    assert (service.key.namespace, service.tree["spec"]) == ("copy", {"ports": [{}]})
    assert [subject["namespace"] for subject in binding.tree["subjects"]] == ["copy", "other"]


@pytest.mark.parametrize(
    ("provisioner", "has_data", "scope", "source", "has_volume"),
    [
        (claims.LOCAL, True, WHOLE, "backup", False),
        (claims.LOCAL, True, RestoreScope(reuse_volumes=True), "backup", False),
        (claims.LOCAL, False, WHOLE, "EMPTY", False),
        ("csi.test", True, WHOLE, "backup", False),
        ("csi.test", True, RestoreScope(reuse_volumes=True), "old volume", True),
        ("csi.test", False, WHOLE, "old volume", True),
        ("csi.test", False, RENAMED, "EMPTY", False),
        ("", True, WHOLE, "backup", True),
        ("", True, RENAMED, "backup", False),
    ],
)
def test_the_source_of_a_claim(provisioner, has_data, scope, source, has_volume):
    *volumes, claim = prepare(claim_with_volume(provisioner), scope, has_data=has_data).items
    spec = claim.tree["spec"]
    assert ("dataSourceRef" in spec) == (source == "backup") == (claim.data_bytes == 7)
    assert ("volumeName" in spec) == (source == "old volume")
    assert source == "backup" or source in claim.note
    assert claims.BIND_COMPLETED not in claim.tree["metadata"]["annotations"]
    expected = {
        "claimRef": {"namespace": "shop", "name": "data"},
        "persistentVolumeReclaimPolicy": "Retain",
    }
    assert [volume.tree["spec"] for volume in volumes] == [expected] * has_volume


def test_one_claim_is_restored_under_another_name_and_class():
    scope = RestoreScope({"shop": "copy"}, ("data", "old-data"), {"fast": "slow"})
    (item,) = prepare(claim_with_volume(claims.LOCAL) | saved("secrets", "s"), scope).items
    assert item.key == (claims.CLAIMS, "copy", "old-data")
    assert item.tree["spec"]["storageClassName"] == "slow"
    assert item.tree["metadata"]["annotations"][restores.SOURCE_CLAIM] == "shop/data"


@pytest.mark.parametrize(("owner", "waits"), [("StatefulSet", True), ("Job", False)])
def test_a_claim_waits_only_for_a_pod_that_comes_back(owner, waits):
    spec = {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}
    objects = claim_with_volume(claims.LOCAL) | saved(
        "pods", "p", "shop", owned_by(owner), spec=spec
    )
    (item,) = prepare(objects).items
    assert (restores.WAIT_FOR_POD in item.tree["metadata"]["annotations"]) == waits


@pytest.mark.parametrize(
    ("resource", "mark", "data", "overwrite", "action"),
    [
        ("secrets", "", "same", True, RestoreAction.SAME),
        ("secrets", "", "changed", False, RestoreAction.KEEP),
        ("secrets", "", "changed", True, RestoreAction.REPLACE),
        ("secrets", "nightly", "changed", False, RestoreAction.RESTORED),
        ("secrets", "older", "changed", False, RestoreAction.KEEP),
        (claims.CLAIMS, "", "same", True, RestoreAction.KEEP),
        (claims.CLAIMS, "nightly", "same", True, RestoreAction.RESTORED),
    ],
)
def test_an_existing_object(resource, mark, data, overwrite, action):
    scope = RestoreScope(overwrite=overwrite)
    source = {restores.SOURCE_CLAIM: "shop/data"} if resource == claims.CLAIMS else {}
    metadata = {"annotations": {RESTORED_FROM: mark, **source}}
    existing = saved(resource, "data", "shop", metadata, spec={data: 1})
    prepared = prepare(saved(resource, "data", spec={"same": 1}), scope)
    assert [item.action for item in plan.decide(prepared, scope, existing, ()).items] == [action]


def test_workloads_are_not_restored_without_their_claims():
    objects = claim_with_volume(claims.LOCAL) | saved("statefulsets.apps", "db")
    with pytest.raises(ApiError, match="may not create persistentvolumeclaims shop/data"):
        plan.decide(prepare(objects), WHOLE, {}, {(claims.CLAIMS, "shop")})
    with pytest.raises(ApiError, match="may not read the claims"):
        prepare(saved("statefulsets.apps", "db"), withheld=((claims.CLAIMS, "shop"),))


def backup(name, second, *namespaces, cluster="a", phase="Completed"):
    message = Backup(metadata={"name": name}, spec={"namespaces": namespaces})
    message.status.phase, message.status.cluster = phase, cluster
    message.status.namespaces.extend(namespaces or ("shop", "blog"))
    message.status.startTime.seconds = second
    return message


def newest(*available, namespaces=()):
    return choice.newest(available, repository="", schedule="", namespaces=namespaces).metadata.name


def test_the_newest_good_backup_that_covers_the_request_is_chosen():
    available = backup("all", 1), backup("shop", 2, "shop"), backup("bad", 3, phase="Failed")
    assert newest(*available) == "all"
    assert newest(*available, namespaces=["shop"]) == "shop"
    with pytest.raises(ApiError, match="no completed backup with the namespaces wiki"):
        newest(*available, namespaces=["wiki"])


def test_the_choice_between_two_clusters_is_left_to_the_user():
    with pytest.raises(ApiError, match="the newest of each are ours, theirs"):
        newest(backup("ours", 1), backup("theirs", 2, cluster="b"))


def test_a_claim_that_was_restored_from_another_claim_is_not_taken_for_this_one():
    scope = RestoreScope({"shop": "shop"}, ("data", "copy"))
    prepared = prepare(claim_with_volume(claims.LOCAL), scope)

    def decide(source):
        annotations = {RESTORED_FROM: "nightly", restores.SOURCE_CLAIM: source}
        existing = saved(claims.CLAIMS, "copy", "shop", {"annotations": annotations})
        return plan.decide(prepared, scope, existing, ()).items[0].action

    assert decide("shop/data") is RestoreAction.RESTORED
    with pytest.raises(ApiError, match="add --replace-data"):
        decide("shop/logs")


@pytest.mark.parametrize(
    ("resource", "path"),
    [
        ("pods", ()),
        ("deployments.apps", ("template",)),
        ("cronjobs.batch", ("template", "jobTemplate")),
    ],
)
def test_ephemeral_claims_get_the_new_storage_class(resource, path):
    def spec_with(storage_class):
        template = {"spec": {"storageClassName": storage_class}}
        spec = {"volumes": [{"name": "a"}, {"ephemeral": {"volumeClaimTemplate": template}}]}
        for field in path:
            spec = {field: {"spec": spec}}
        return spec

    scope = RestoreScope(storage_classes={"fast": "slow"})
    (item,) = prepare(saved(resource, "x", spec=spec_with("fast")), scope).items
    assert item.tree["spec"] == spec_with("slow")


def test_a_storage_pool_is_not_restored_but_the_users_own_class_is():
    objects = (
        saved(replicated.POOLS, replicated.POOL_NAME, "")
        | saved("secrets", replicated.POOL_SECRET, "kube-system")
        | saved("csidrivers.storage.k8s.io", replicated.DRIVER, "")
        | saved(snapshots.CLASSES, replicated.CLASS, "", driver=replicated.DRIVER)
        | saved(claims.CLASSES, replicated.CLASS, "", provisioner=replicated.DRIVER)
        | saved(claims.CLASSES, "xfs", "", provisioner=replicated.DRIVER)
    )
    assert [item.key.name for item in prepare(objects).items] == ["xfs"]


@pytest.mark.parametrize("has_data", [True, False])
def test_a_replicated_claim_needs_a_pool_and_never_gets_its_old_volume(has_data):
    objects = claim_with_volume(replicated.DRIVER)
    objects[claims.VOLUMES, "", "pv"]["spec"]["csi"] = {"driver": replicated.DRIVER}
    objects[CLAIM_KEY]["spec"]["storageClassName"] = replicated.CLASS
    (claim,) = prepare(objects, RestoreScope(reuse_volumes=True), has_data=has_data).items
    assert "volumeName" not in claim.tree["spec"]
    assert plan.needing_pool([claim]) == [CLAIM_KEY] * has_data
    mapped = prepare(objects, RestoreScope(storage_classes={replicated.CLASS: "standard"}))
    assert not plan.needing_pool(mapped.items)


def test_only_the_named_objects_are_restored():
    objects = saved("secrets", "a") | saved("secrets", "b") | saved("configmaps", "a")
    objects |= saved("namespaces", "shop", "")
    scope = RestoreScope({"shop": "shop"}, only=(("secrets", "a"), ("services", "")))
    assert [item.key for item in prepare(objects, scope).items] == [("secrets", "shop", "a")]
    for only in ((("secrets", "a"), ("secrets", "c")), (("services", ""),)):
        with pytest.raises(ApiError, match="has no"):
            prepare(objects, RestoreScope(only=only))


@pytest.mark.parametrize(("uid", "displaced"), [("uid-data", []), ("new", [CLAIM_KEY])])
def test_a_new_claim_with_the_same_name_keeps_the_data_from_returning(uid, displaced):
    existing = saved(claims.CLAIMS, "data", metadata={"uid": uid})
    decided = plan.decide(prepare(claim_with_volume(claims.LOCAL)), WHOLE, existing, ())
    assert plan.displaced_claims(decided) == displaced
