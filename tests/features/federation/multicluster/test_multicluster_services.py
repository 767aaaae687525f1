"""Test exports, imports, conflicts and silence on two in-memory clusters."""

from __future__ import annotations

import time
from pathlib import Path
from random import Random
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.federation.multicluster import EXPORTED_SERVICES, EXPORTS, IMPORTS
from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService
from holdfast.api.objects import topology
from holdfast.control.access.ca import open_ca
from holdfast.control.features.federation import metrics
from holdfast.control.features.federation.multicluster.exports import is_ready
from holdfast.control.monitoring.state import samples
from holdfast.control.planning.diagnosis import table
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.registry import Intent, IntentVerb
from tests.features.federation.multicluster.clusters import SLICES, Member

EAST_POD, WEST_POD = "10.1.0.5", "10.2.0.5"


@pytest.fixture
async def east(tmp_path: Path) -> Member:
    return await Member("east").join(open_ca(tmp_path, time.time, Random(1)))


@pytest.fixture
async def west(tmp_path: Path) -> Member:
    return await Member("west").join(open_ca(tmp_path, time.time, Random(1)))


async def export_from_both(east: Member, west: Member, **east_spec: Any) -> None:
    """Export the Service from west, and later from east."""
    await west.serve(WEST_POD)
    await west.export()
    east.now += 10
    await east.serve(EAST_POD, **east_spec)
    await east.export()
    await east.pull(west)
    await west.pull(east)


async def set_ready(member: Member, ready: bool) -> None:
    def change(endpoint_slice: Any) -> None:
        endpoint_slice.endpoints[0].conditions.ready = ready

    await member.change(SLICES, "web", change)
    await member.settle()


def why(member: Member, resource: str) -> Diagnosis:
    entry = member.cache.get(resource, "default", "web")
    assert entry is not None
    context = DiagnosisContext(member.cache, member.now)
    return table.examination_for(resource).diagnose(context, entry, ())


async def test_an_export_is_imported_until_it_is_deleted(east: Member, west: Member) -> None:
    await west.serve(WEST_POD, sessionAffinity="ClientIP")
    await west.export(exportedLabels={"team": "shop"})
    await east.pull(west)
    assert west.reasons() == {"Valid": "Valid", "Ready": "Ready", "Conflict": "NoConflicts"}
    for member in (east, west):
        content = member.content()
        assert content["spec"]["ips"] == [member.get("services", "web-clusterset").spec.clusterIP]
        assert content["spec"]["ports"] == [{"name": "http", "port": 80, "protocol": "TCP"}]
        assert content["spec"]["sessionAffinity"] == "ClientIP"
        assert content["status"]["clusters"] == [{"cluster": "west"}]
        assert member.reasons(IMPORTS) == {"Ready": "Ready"}
        assert member.all(IMPORTS)[0].metadata.labels.get("team") == "shop"
        assert member.targets() == [WEST_POD]
    assert why(east, IMPORTS).summary.endswith("clusterset.local has 1 ready endpoint in west")

    await west.unexport()
    await east.pull(west)
    for member in (east, west):
        assert not (member.content() or member.all(EXPORTED_SERVICES) or member.imported_slices())
        assert member.get("services", "web-clusterset") is None
        assert not member.rejections


async def test_a_settled_service_needs_no_write(east: Member, west: Member) -> None:
    await export_from_both(east, west, ports=[{"port": 81}])
    assert not east.rejections

    async def fail() -> None:
        raise AssertionError("a controller wrote")

    east.before_commit = fail
    east.elect()
    await east.pull(west)


async def test_local_endpoints_are_preferred(east: Member, west: Member) -> None:
    await export_from_both(east, west)
    assert (east.targets(), west.targets()) == ([EAST_POD], [WEST_POD])
    await set_ready(east, False)
    assert east.targets() == [WEST_POD]


async def test_only_local_endpoints_name_pods_and_nodes(east: Member, west: Member) -> None:
    await export_from_both(east, west)
    endpoints = [item.endpoints[0] for item in east.imported_slices()]
    references = {item.addresses[0]: (item.nodeName, item.targetRef.uid) for item in endpoints}
    assert references == {EAST_POD: ("n1", EAST_POD), WEST_POD: ("", "")}
    assert "n1" not in str(west.get(EXPORTED_SERVICES, "web").slices)


async def test_a_silent_member_is_a_last_resort(east: Member, west: Member) -> None:
    def ready_addresses() -> set[str]:
        endpoints = [item.endpoints[0] for item in east.imported_slices()]
        return {item.addresses[0] for item in endpoints if is_ready(item)}

    await export_from_both(east, west)
    await east.set_reachable("west", "False")
    assert ready_addresses() == {EAST_POD}
    assert why(east, IMPORTS).problems == [
        "the cluster west is silent, and its endpoints get no traffic"
    ]
    east.elect()
    await east.settle()
    assert ready_addresses() == {EAST_POD}
    assert len(east.content()["status"]["clusters"]) == 2

    await set_ready(east, False)
    assert east.targets() == [WEST_POD]
    await set_ready(east, True)
    await east.set_reachable("west", "True")
    assert ready_addresses() == {EAST_POD, WEST_POD}


async def test_the_clusterset_ip_outlives_the_first_export(east: Member, west: Member) -> None:
    await export_from_both(east, west, ports=[{"name": "admin", "port": 81}])
    addresses = east.content()["spec"]["ips"]
    assert (east.targets(80), east.targets(81)) == ([WEST_POD], [EAST_POD])
    await west.unexport()
    await east.pull(west)
    assert east.content()["spec"]["ips"] == addresses
    assert [port["port"] for port in east.content()["spec"]["ports"]] == [81]


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        ({"clusterIP": "None"}, "TypeConflict"),
        ({"ports": [{"name": "http", "port": 81}]}, "PortConflict"),
        ({"ports": [{"name": "other", "port": 80}]}, "PortConflict"),
        ({"sessionAffinity": "ClientIP"}, "SessionAffinityConflict,SessionAffinityConfigConflict"),
        ({"internalTrafficPolicy": "Local"}, "InternalTrafficPolicyConflict"),
        ({"trafficDistribution": "PreferClose"}, "TrafficDistributionConflict"),
    ],
)
async def test_the_oldest_export_wins_a_conflict(
    east: Member, west: Member, spec: dict[str, Any], reason: str
) -> None:
    await export_from_both(east, west, **spec)
    for member in (east, west):
        assert member.reasons()["Conflict"] == reason
        imported = member.content()["spec"]
        assert len(imported.pop("ips")) == 1
        assert imported == {
            "type": "ClusterSetIP",
            "ports": [{"name": "http", "port": 80, "protocol": "TCP"}],
            "ipFamilies": ["IPv4"],
            "sessionAffinity": "None",
            "internalTrafficPolicy": "Cluster",
        }
    [problem] = why(east, EXPORTS).problems
    assert problem.startswith("The oldest export, in west, takes precedence")
    entry, examination = east.cache.list(EXPORTS)[0], table.examination_for(EXPORTS)
    assert examination.configuration is not None
    context = DiagnosisContext(east.cache, east.now)
    assert examination.configuration(context, entry, ()).problems == [problem.cause]


async def test_a_peer_can_name_only_its_own_pods(east: Member, west: Member) -> None:
    await west.serve(WEST_POD, "192.0.2.1")
    await west.export()
    assert "not all of its endpoints" in str(west.content(EXPORTS))
    assert west.targets() == [WEST_POD, "192.0.2.1"]
    published: ExportedService = west.copy(EXPORTED_SERVICES, "web")
    published.cluster = "east"
    published.spec.externalIPs.append("192.0.2.2")
    published.spec.selector["app"] = "database"
    published.slices[0].endpoints.add(addresses=[EAST_POD])
    published.slices[0].endpoints[0].addresses.append("192.0.2.3")
    await east.receive("west", published)
    [imported] = east.imported_slices()
    assert [list(endpoint.addresses) for endpoint in imported.endpoints] == [[WEST_POD]]
    assert imported.metadata.labels.get(topology.SOURCE_CLUSTER_LABEL) == "west"
    spec = east.get("services", "web-clusterset").spec
    assert not (spec.externalIPs or spec.selector)


async def test_an_import_waits_for_its_namespace(east: Member, west: Member) -> None:
    await west.serve(WEST_POD)
    await west.export()
    published = west.copy(EXPORTED_SERVICES, "web")
    published.metadata.namespace = "shop"
    await east.receive("west", published)
    assert not (east.all(IMPORTS, "") or east.rejections)
    await east.create("namespaces", {"metadata": {"name": "shop"}})
    await east.settle()
    assert len(east.all(IMPORTS, "shop")) == 1


async def test_an_ip_family_that_the_cluster_lacks_is_reported(east: Member, west: Member) -> None:
    await west.serve()
    await west.export()
    published = west.copy(EXPORTED_SERVICES, "web")
    published.spec.ipFamilies[:] = ["IPv6"]
    await east.receive("west", published)
    assert east.reasons(IMPORTS) == {"Ready": "IPFamilyNotSupported"}


async def test_invalid_exports_are_reported(east: Member) -> None:
    await east.export()
    assert east.reasons()["Valid"] == "NoService"
    kind = metrics.SERVICES[1]
    objects = [(kind.identity(message), message) for message in east.all(EXPORTS)]
    assert samples.lines(kind, kind.families[0], objects) == (
        'holdfast_serviceexport_problems{namespace="default",service="web"} 1\n'
    )
    await east.serve(EAST_POD)
    await east.export("web-clusterset")
    assert east.reasons()["Valid"] == "Valid"
    assert east.reasons(name="web-clusterset")["Valid"] == "InvalidServiceType"


async def test_a_bad_label_does_not_stop_the_export(east: Member) -> None:
    await east.serve(EAST_POD)
    await east.export(exportedLabels={"team": "two words"})
    [problem] = why(east, EXPORTS).problems
    assert "spec.exportedLabels" in problem
    assert east.targets() == [EAST_POD]


async def test_objects_of_others_are_left_alone(east: Member) -> None:
    await east.serve(name="web-clusterset")
    await east.serve(EAST_POD)
    await east.export()
    assert why(east, IMPORTS).problems == ['Another Service has the name "web-clusterset"']
    await east.unexport()
    assert east.get("services", "web-clusterset") is not None

    await east.create_custom(IMPORTS, "web", {"type": "Headless", "ports": []})
    await east.export()
    assert east.reasons()["Ready"] == "Failed"
    await east.unexport()
    assert east.content()["spec"] == {"type": "Headless", "ports": []}


async def test_a_cluster_that_left_serves_its_own_exports(east: Member, west: Member) -> None:
    await export_from_both(east, west)
    await east.leave()
    assert east.content()["status"]["clusters"] == [{"cluster": "east"}]
    assert east.targets() == [EAST_POD]
    assert east.reasons()["Ready"] == "Pending"

    await east.serve(name="new")
    await east.export("new")
    assert "status" not in east.content(EXPORTS, "new")


async def test_a_change_of_type_replaces_the_derived_service(east: Member, west: Member) -> None:
    await export_from_both(east, west, clusterIP="None")
    await west.unexport()
    await east.pull(west)
    assert east.content()["spec"]["type"] == "Headless"
    assert "ips" not in east.content()["spec"]
    assert east.get("services", "web-clusterset").spec.clusterIP == "None"
    assert [item.endpoints[0].addresses[0] for item in east.imported_slices()] == [EAST_POD]
    assert not east.rejections


async def test_a_deleted_import_comes_back_with_its_address(east: Member, west: Member) -> None:
    await export_from_both(east, west)
    spec = east.content()["spec"]
    await east.do(Intent(IntentVerb.DELETE, IMPORTS, "default", "web"))
    await east.settle()
    assert east.content()["spec"] == spec
    [owner] = east.get("services", "web-clusterset").metadata.ownerReferences
    assert owner.uid == east.all(IMPORTS)[0].metadata.uid


async def test_users_cannot_create_exported_services(east: Member) -> None:
    metadata = {"name": "web", "namespace": "default"}
    tree = {"metadata": metadata, "cluster": "east", "spec": {"ports": [{"port": 80}]}}
    with pytest.raises(ApiError, match="create a ServiceExport instead"):
        await east.create(EXPORTED_SERVICES, tree)
