"""A report says what the loss of each machine would do, by the rules that then apply."""

import pytest

from holdfast.api.features.backups import backups
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.objects.storage import claims, replicated
from holdfast.applications.model import losses
from holdfast.control.controllers.nodelifecycle import NodeLifecycleController
from holdfast.control.planning.losses import AbsenceReason
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.applications.machines import NODES, ShopOnMachines
from tests.support.backup_objects import SNAPSHOT, backup
from tests.support.node_failures import lose_node
from tests.support.objects import claim, pod
from tests.support.releases import services

PLAIN = {"image": "app:1", "restart": "always"}
TWO = PLAIN | {"deploy": {"replicas": 2}}
POOLED = {"external": True, "name": "pooled"}


async def shop_with(described, **options):
    shop = await ShopOnMachines.create(**options)
    await shop.release(described)
    return shop


async def lines(shop, voters=()):
    return dict(losses.lines(await shop.report(voters), shop.world.now))


async def outages(shop, machine="n1", voters=()):
    rows = (each for each in (await shop.report(voters)).machines if each.name == machine)
    return {e.service: (e.reason, e.seconds or None) for row in rows for e in row.outages}


def test_every_absence_is_an_outage():
    assert {*AbsenceReason} < {*losses.OutageReason}


async def test_a_local_volume_waits_for_its_machine_and_the_rest_is_replaced():
    shop = await shop_with(services())
    assert await lines(shop) == {
        "n1": "db is down until it returns. web and worker are down for about 5s."
        " It has the only copy of shop-data, without a complete backup.",
        "any other": "Nothing happens.",
    }
    report = await shop.report()
    assert [each.machines for each in report.services] == [["n1"], [], ["n1"], ["n1"]]
    assert [each.machine for each in report.volumes] == ["n1"]


async def test_one_machine_has_no_other_and_tasks_need_it_too():
    found = await outages(await shop_with(services(), nodes=["n1"]))
    assert found.pop("db") == ("LocalVolume", None)
    assert found == dict.fromkeys(("task", "web", "worker"), ("NoOtherMachine", None))


async def test_a_service_with_a_ready_pod_elsewhere_stays_up():
    await (shop := await shop_with({"web": TWO})).move_pod("web", "n2")
    assert await lines(shop) == {"n1 and n2": "Nothing happens.", "any other": "Nothing happens."}


async def test_a_service_without_a_ready_pod_needs_neither_of_its_machines():
    await (shop := await shop_with({"web": TWO})).move_pod("web", "n2")
    for entry in shop.world.cache.list("pods"):
        await shop.world.do(shop.world.running(entry, ready="False"))
    assert await outages(shop) == {}


@pytest.mark.parametrize(
    ("voters", "expected"),
    [
        (NODES, {"worker": ("Replacement", 15)}),
        (("n2",), {"worker": ("Replacement", 5)}),
        (("n1",), {"web": ("StaleEndpoints", None), "worker": ("NoMajority", None)}),
        (("n1", "n2"), {"web": ("StaleEndpoints", None), "worker": ("NoMajority", None)}),
    ],
)
async def test_nothing_is_replaced_without_a_leader(voters, expected):
    await (shop := await shop_with({"web": TWO, "worker": PLAIN})).move_pod("web", "n2")
    assert await outages(shop, voters=voters) == expected


async def test_the_pods_of_others_compete_for_the_room_that_is_left():
    large = {"requests": {"cpu": "1500m"}}
    reserving = {"deploy": {"resources": {"reservations": {"cpus": "0.6"}}}}
    shop = await shop_with({"web": PLAIN | reserving}, nodes=["n1", "n2"])
    assert await outages(shop) == {"web": ("Replacement", 5)}
    neighbor = pod("neighbor", nodeName="n1")
    neighbor["spec"]["containers"][0]["resources"] = large
    owner = {"apiVersion": "v1", "kind": "ReplicationController", "name": "o", "uid": "u"}
    neighbor["metadata"]["ownerReferences"] = [owner | {"controller": True}]
    await shop.world.create("pods", neighbor)
    assert await outages(shop) == {"web": ("NoOtherMachine", None)}


async def test_a_pod_that_must_not_run_twice_is_replaced_when_it_was_predicted():
    described = {"clock": PLAIN | {"deploy": {"update_config": {"order": "stop-first"}}}}
    shop = await shop_with(described)
    assert await outages(shop) == {"clock": ("Eviction", 305)}
    shop.world.start(*shop.controllers(), NodeLifecycleController())
    await lose_node(shop.world)
    for seconds, count in ((295, 1), (10, 2)):
        await shop.world.wait(seconds, agents=False)
        assert len(shop.pods("clock")) == count


@pytest.mark.parametrize(
    ("mode", "can_stop", "own", "other"),
    [
        ("Once", True, ("Failover", 70), ("StoragePause", 20)),
        ("Many", True, ("Failover", 150), ("StoragePause", 150)),
        ("Once", False, ("StorageUnavailable", None), ("StorageUnavailable", None)),
    ],
)
async def test_replicated_volumes_fail_over_and_wait_for_the_pool(mode, can_stop, own, other):
    await (shop := await ShopOnMachines.create()).add_pool(can_stop)
    modes = [f"ReadWrite{mode}"]
    await shop.world.create(
        claims.CLAIMS, claim("pooled", storageClassName=replicated.CLASS, accessModes=modes)
    )
    await shop.release({"db": PLAIN | {"volumes": ["data:/data"]}}, volumes={"data": POOLED})
    assert (await outages(shop), await outages(shop, "n3")) == ({"db": own}, {"db": other})


async def test_the_hosts_need_a_gateway_and_their_addresses():
    def publish(ingress):
        ingress.status.loadBalancer.ingress.add(ip=f"192.0.2.{name[1:]}")

    labels = {GATEWAY_NODE_LABEL: "true"}
    shop, found = await shop_with({"web": services()["web"] | {"depends_on": []}}), []
    for name in ("n2", "n3"):
        await shop.world.change("nodes", name, lambda node: node.metadata.labels.update(labels))
        await shop.world.change("ingresses.networking.k8s.io", "web", publish, "status")
        found.append((await lines(shop))["n2"])
    assert found == ["No other gateway serves the hosts.", "The hosts stop answering at 192.0.2.2."]


@pytest.mark.parametrize(("port", "lost"), [("8080:80", ["8080/tcp"]), ("127.0.0.1:8080:80", [])])
async def test_a_port_that_others_reach_goes_with_its_machine(port, lost):
    (machine,) = (await (await shop_with({"web": PLAIN | {"ports": [port]}})).report()).machines
    assert (machine.ports_lost, losses.is_fatal(machine)) == (lost, bool(lost))


async def test_only_a_good_backup_with_the_volume_counts():
    shop = await shop_with({"db": services()["db"]})
    saved = {"namespace": "default", "claim": "shop-data", "snapshot": SNAPSHOT}
    for name, age_s, status in (
        ("good", 3 * 3600, {"volumes": [saved | {"pointInTime": True}]}),
        ("torn", 3600, {"volumes": [saved | {"warning": "files changed"}]}),
        ("other", 60, {"volumes": [saved | {"claim": "other", "pointInTime": True}]}),
    ):
        message = backup(name, int(shop.world.now) - age_s, namespaces=["default"], **status)
        write = StoreWrite(Key(backups.BACKUPS, "", name), message.SerializeToString(), ANY)
        await shop.world.engine.commit(Commit(b"", [write]))
    assert (await lines(shop))["n1"].endswith("shop-data, whose newest backup is 3h old.")


@pytest.mark.parametrize(("nodes", "held_by"), [(NODES, ["shop-data"]), (["n1"], [])])
async def test_a_volume_that_keeps_replicas_together_is_named(nodes, held_by):
    shop = await shop_with({"web": TWO | {"volumes": ["data:/uploads"]}}, nodes=nodes)
    assert (await shop.report()).services[0].held_by == held_by
