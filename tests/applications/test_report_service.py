"""A report has the rows of an application, only for those who may read them (I15, I18)."""

import dataclasses

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.objects import run_states
from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.applications.model import objects
from holdfast.applications.operations import status
from holdfast.applications.operations.logs import LogSelection
from tests.applications.world_client import application_of, report_service
from tests.support.releases import NAME, Shop, services
from tests.support.world import ADMIN

ADA, RBAC = Identity("ada"), "rbac.authorization.k8s.io"
EVERYTHING = wire.ReportPart.values()
CACHED = [part for part in EVERYTHING if part not in (wire.REPORT_STATES, wire.REPORT_MACHINES)]


async def deployed(described=None):
    shop = await Shop.create()
    await shop.deploy(described or services(color="secret-blue"))
    result = await shop.finish()
    assert result.phase == "Succeeded", result.message
    return shop


def request_for(*parts, **fields):
    given = {"namespace": "default", "name": NAME, "layout": "Project"} | fields
    return wire.ApplicationReportRequest(parts=parts, **given)


async def bind(shop, role, kind="ClusterRole"):
    binding = {
        "metadata": {"name": "ada", "namespace": "default"},
        "roleRef": {"apiGroup": RBAC, "kind": kind, "name": role},
        "subjects": [{"apiGroup": RBAC, "kind": "User", "name": "ada"}],
    }
    await shop.world.create(f"rolebindings.{RBAC}", binding)


async def allow(shop, *resources):
    rule = {"apiGroups": ["*"], "resources": [*resources], "verbs": ["list"]}
    role = {"metadata": {"name": "some", "namespace": "default"}, "rules": [rule]}
    await shop.world.create(f"roles.{RBAC}", role)
    await bind(shop, "some", "Role")


async def test_a_viewer_gets_every_part_and_no_secret_value():
    await bind(shop := await deployed(), "view")
    service = report_service(shop.world)
    report = await service.report(request_for(*EVERYTHING), ADA)
    assert report == await service.report(request_for(*EVERYTHING), ADMIN)
    states = {each.name: each.status.state for each in report.services}
    assert states == {"db": "Running", "task": "Scheduled", "web": "Running", "worker": "Running"}
    assert {each.pod for each in report.containers} == {pod.metadata.name for pod in shop.pods()}
    assert [(each.name, each.services) for each in report.volumes] == [("shop-data", ["db"])]
    assert [each.service for each in report.hosts] == ["web"]
    assert report.release.status.number == report.newest_release.status.number == 1
    assert b"secret-blue" not in report.SerializeToString()


@pytest.mark.parametrize("omit_forbidden", [False, True])
async def test_a_role_counts_only_in_its_namespace(omit_forbidden):
    await bind(shop := await deployed(), "edit")
    request = request_for(*EVERYTHING, namespace="kube-system", omit_forbidden=omit_forbidden)
    with pytest.raises(ApiError, match='in the namespace "kube-system"') as raised:
        await report_service(shop.world).report(request, ADA)
    assert raised.value.reason is Reason.FORBIDDEN


@pytest.mark.parametrize(
    ("part", "resource"),
    [
        (wire.REPORT_STATES, "deployments"),
        (wire.REPORT_CONTAINERS, "pods"),
        (wire.REPORT_PODS, "pods"),
        (wire.REPORT_NODE_PORTS, "services"),
        (wire.REPORT_MACHINES, "pods"),
        (wire.REPORT_HOSTS, "ingresses"),
        (wire.REPORT_ROLES, "ingresses"),
        (wire.REPORT_VOLUMES, "persistentvolumeclaims"),
        (wire.REPORT_RELEASES, "applicationreleases"),
    ],
)
async def test_each_part_needs_its_objects(part, resource):
    others = {"pods", "services"} - {resource}
    await allow(
        shop := await deployed(), "deployments", "jobs", "cronjobs", "applications", *others
    )
    service = report_service(shop.world)
    assert (await service.report(request_for(), ADA)).services
    with pytest.raises(ApiError, match=f'resource "{resource}"'):
        await service.report(request_for(part), ADA)


async def test_what_is_forbidden_can_be_left_out():
    await allow(shop := await deployed(), "deployments")
    report = await report_service(shop.world).report(request_for(*CACHED, omit_forbidden=True), ADA)
    assert {field.name for field, _ in report.ListFields()} == {
        *("services", "workloads", "object_count", "object_bytes")
    }
    assert not any(each.is_main for each in report.workloads)  # The Application says that.


async def test_only_the_states_need_the_leader():
    async def not_leader():
        raise ApiError(Reason.NOT_LEADER, "another control node leads")

    service = report_service((await deployed()).world, not_leader)
    assert (await service.report(request_for(*CACHED), ADMIN)).containers
    with pytest.raises(ApiError, match="another control node leads"):
        await service.report(request_for(wire.REPORT_STATES), ADMIN)


async def test_named_services_limit_the_states_hosts_and_volumes():
    application = await application_of(await deployed())
    report = await status.report(application, *EVERYTHING, services=["worker"])
    assert [each.name for each in report.services if each.HasField("status")] == ["worker"]
    assert len(report.services) == 4 and not (report.hosts or report.volumes)
    with pytest.raises(ApiError, match='has no service "wbe", only db, task, web'):
        await status.report(application, services=["wbe"])


async def test_the_rows_say_what_a_pod_runs_whatever_its_name():
    described = services()
    described["test-run"] = {"image": "app:1", "x-holdfast": {"schedule": "* * * * *"}}
    shop = await deployed(described)
    template = shop.world.get("cronjobs.batch", "test-run").spec.jobTemplate.spec.template
    labels, container = dict(template.metadata.labels), {"name": "test-run", "image": "app:1"}
    for name, marks in {"test-run-x7k2p": {}, "db-x": {"compose.holdfast.dev/one-off": ""}}.items():
        metadata = {"name": name, "namespace": "default", "labels": labels, "annotations": marks}
        await shop.world.create("pods", {"metadata": metadata, "spec": {"containers": [container]}})
    application = await application_of(shop)
    logs = LogSelection(application, await status.report(application, wire.REPORT_PODS), None)
    assert [*map(logs.purpose_of, ("test-run-x7k2p", "db-x"))] == ["", "run"]
    assert logs.service_of("db-x", "pre-start-0") == "test-run"
    assert logs.purpose_of("web-release-1-x7k2p") == "release"  # It is gone.


@pytest.mark.parametrize(
    "fields", [{"namespace": ""}, {"name": ""}, {"name": "x" * 254}, {"layout": "Stack"}]
)
async def test_bad_requests_are_rejected(fields):
    service = report_service((await Shop.create()).world)
    with pytest.raises(ApiError, match=f"{next(iter(fields))}: it must"):
        await service.report(request_for(**fields), ADMIN)
    with pytest.raises(ApiError, match="parts: one is unknown"):
        await service.report(request_for(99), ADMIN)


async def add_copies(shop, count, **changes):
    """Create more Deployments like that of the worker, without pods."""
    for number in range(count):
        tree = objects.tree_of(shop.world.get("deployments.apps", "worker"))
        labels = tree["metadata"]["labels"]
        tree["metadata"] = {"name": f"copy-{number}", "namespace": "default", "labels": labels}
        tree["metadata"]["annotations"] = changes.get("annotations", {})
        tree["spec"] |= {"replicas": 0}
        tree["spec"]["template"]["spec"]["containers"][0]["args"] = changes.get("args", [])
        await shop.world.create("deployments.apps", tree)


@pytest.mark.parametrize(
    ("count", "argument_bytes", "limit"),
    [
        (51, 1, "50,000 containers"),
        (1, 20_000, "16 MiB of rows"),
        (33, 1 << 20, "32 MiB of objects"),
    ],
)
async def test_a_report_has_limits(count, argument_bytes, limit):
    shop, stopped = await deployed(), {run_states.RUN_STATE: '{"demand":"Stopped","replicas":1000}'}
    await add_copies(shop, count, annotations=stopped, args=["x" * argument_bytes])
    with pytest.raises(ApiError, match=f"the project shop has more than {limit}") as raised:
        await report_service(shop.world).report(request_for(wire.REPORT_CONTAINERS), ADMIN)
    assert raised.value.reason is Reason.TOO_LARGE


async def test_an_older_control_node_is_named_as_the_cause():
    class OldControlNode:
        async def unary(self, *_arguments, **_options):
            raise ApiError(Reason.METHOD_NOT_ALLOWED, "Method not found!")

    application = await application_of(await deployed())
    with pytest.raises(ApiError, match=r"the control node is too old .*: upgrade the cluster"):
        await status.report(dataclasses.replace(application, client=OldControlNode()))
