"""A copy reaches only its own namespace and DNS, unless a flag opens it (I14)."""

from ipaddress import ip_address

import pytest
import yaml

from holdfast.api import codec
from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import ConnectionEnd, PolicyConnection
from holdfast.api.objects import network_policy
from holdfast.applications.commands.app import copy_plans
from holdfast.applications.model import objects, records

COPY = RestoreScope({"shop": "copy"})
NAME = "kubernetes.io/metadata.name"
DESTINATIONS = {
    "dns": (connectivity.cluster_dns_end("10.96.0.10", {NAME: "kube-system"}), 53),
    "own": (ConnectionEnd(namespace="copy", pod_name="db"), 5432),
    "queue": (ConnectionEnd(namespace="queues", pod_name="redis"), 6379),
    "mail": (ConnectionEnd(ip_address("192.0.2.1"), domain_name="mail.example.com"), 25),
}


def deployment(name, **labels):
    template = {"metadata": {"labels": labels}, "spec": {"containers": []}}
    header = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}}
    return header | {"spec": {"template": template}}


def policy(text):
    fields = yaml.safe_load(text)
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": fields.pop("name", "own"), "annotations": fields.pop("notes", {})},
        "spec": {"podSelector": {}, "policyTypes": ["Egress"], **fields},
    }


def prepare(scope, *trees):
    saved = {
        BulkKey(records.resource_of(tree["kind"]), "shop", tree["metadata"]["name"]): tree
        for tree in trees
    }
    return plan.prepare(BackupContents("nightly", saved, {}), scope)


def reached(prepared, labels=None):
    """Return the destinations to which a pod of the copy can connect."""
    trees = (item.tree for item in prepared.items if item.key.resource == network_policy.RESOURCE)
    evaluator = connectivity.PolicyEvaluator(codec.decode_object(tree)[1] for tree in trees)
    source = ConnectionEnd(namespace="copy", pod_name="worker", labels=labels or {})
    return {
        name
        for name, (end, port) in DESTINATIONS.items()
        if evaluator.decide(PolicyConnection(source, end, "TCP", port)).allowed
    }


@pytest.mark.parametrize(
    "original",
    [
        "egress: []",
        "egress: [{}]",
        "egress: [{ports: [{port: 25, protocol: TCP}]}]",
        "egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0}}]}]",
        "egress: [{to: [{podSelector: {}}, {namespaceSelector: {}}]}]",
        "notes: {holdfast.dev/egress-domains: '*.example.com'}",
        "{name: holdfast-copy, egress: [{}]}",
    ],
)
def test_a_copy_is_closed_whatever_the_policies_of_its_original_allow(original):
    prepared = prepare(COPY, deployment("worker"), policy(original))
    assert reached(prepared) == {"dns", "own"}
    assert prepared.items[-1].key.name == "worker"


@pytest.mark.parametrize("flag", ["allows_egress", "replaces_original"])
def test_a_flag_opens_the_copy(flag):
    scope = RestoreScope({"shop": "copy"}, **{flag: True})
    assert reached(prepare(scope, deployment("worker"), policy("egress: [{}]"))) == {*DESTINATIONS}


def test_objects_that_start_no_pods_close_nothing():
    assert reached(prepare(COPY, {"kind": "Secret", "metadata": {"name": "a"}})) == {*DESTINATIONS}


def test_nothing_is_copied_by_a_user_who_may_not_close_it():
    forbidden = {(network_policy.RESOURCE, "copy")}
    with pytest.raises(ApiError, match="you may not create networkpolicies"):
        plan.decide(prepare(COPY, deployment("worker")), COPY, {}, forbidden)


@pytest.mark.parametrize("layout", ["Site", "Project"])
def test_the_copy_of_an_application_closes_only_its_own_pods(layout):
    spec = ApplicationSpec(name="wiki", layout=layout)
    scope = copy_plans.scope_of(spec, "shop", "copy", allows_egress=False)
    worker = deployment("worker", app="wiki-worker")
    live = {("Deployment", "worker"): worker}
    prepared = copy_plans.of_application(prepare(scope, worker), live, scope)
    labels = objects.template_of(prepared.items[-1].tree)["metadata"]["labels"]
    assert reached(prepared, labels) == {"dns", "own"}
    assert reached(prepared, {"app": "another"}) == {*DESTINATIONS}
