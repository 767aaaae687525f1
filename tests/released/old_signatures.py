"""A program that makes the calls for which 9b8cb40 and 5b574466 have contradictory signatures.

Its argument is an empty directory.
"""

import asyncio
import contextlib
import dataclasses
import operator
import sys
import warnings
from pathlib import Path

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.cli.waiting import until_gone
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from holdfast.control.rpc import services
from holdfast.control.rpc.services import Parts, handlers
from holdfast.netproxy.dns.records import Record, RecordType, names_of
from holdfast.netproxy.dns.zone import Zone
from tests.node.test_fleet import free_port

DIRECTORY = Path(sys.argv[1])
OLD_PARTS = (
    "engine cache verbs registry sessions streams authority tokens revocations planner "
    "authenticate group require peers encryption"
)


def use_config():
    first = DIRECTORY, ("127.0.0.1",), 1, 2
    for file in (None, Path("kubeconfig")):
        config = ControlConfig(*first, file, "one", peer_port=3)
        assert config == ControlConfig(*first, kubeconfig=file, name="one", peer_port=3)
        with warnings.catch_warnings(action="error"):
            config = ControlConfig(*first, False, file, "one")
        assert (config.state_metrics, config.kubeconfig, config.name) == (False, file, "one")


def use_zone():
    zone = Zone("cluster.local", ["10.244.0.0/16", "10.96.0.0/16"], "10.96.0.10")
    key, name = ("shop", "web"), "web.shop.svc.cluster.local"
    metadata = {"namespace": "shop", "name": "web"}
    service = core.Service(metadata=metadata, spec={"clusterIP": "10.96.0.7"})
    records = (Record(RecordType.A, "10.96.0.7"),)
    for put, remove in (
        ([names_of(service, [], zone.origin)], {"service": key, "names": {}}),
        ([{name: records}], {"service": key, "names": {}}),
        ([service, []], {"key": key, "service": None, "slices": []}),
    ):
        version = zone.version
        for _ in range(2):
            zone.put(key, *put)
            assert (zone.find(name).records, zone.version) == (records, version + 1)
        assert zone.find("shop.svc.cluster.local").exists
        zone.put(**remove)
        assert not zone.find(name).exists and not zone.find("shop.svc.cluster.local").exists
        assert zone.version == version + 2


def old_handlers(current, clock, rng):
    """Build a control node's handlers from only the components that 9b8cb40 had."""
    with warnings.catch_warnings(action="error"):
        values = (getattr(current, field.name) for field in dataclasses.fields(current))
        assert Parts(*values) == current
        assert {item.service_name() for item in handlers(current, clock, rng)} == {*services.NAMES}
    given = {name: getattr(current, name) for name in OLD_PARTS.split()}
    parts = Parts(*given.values())
    assert parts == Parts(**given) and operator.attrgetter(*given)(parts) == (*given.values(),)
    built = handlers(parts, clock, rng)
    served = {item.service_name().rpartition(".")[2] for item in built}
    assert served >= {"Resources", "Cluster", "Access", "Sessions", "Pods", "Usage", "Planning"}
    assert not served & {"Policies", "Gateways", "Federation"}
    return built


async def use_parts():
    services.build_handlers = old_handlers
    file = DIRECTORY / "kubeconfig"
    config = ControlConfig(DIRECTORY, ("127.0.0.1",), free_port(), 0, file, rest_port=free_port())
    async with contextlib.AsyncExitStack() as stack:
        await ControlNode(config, stack).start()
        client = await stack.enter_async_context(Client.connect(kubeconfig.load((file,))))
        made = await client.create("configmaps", core.ConfigMap(metadata={"name": "a"}), "default")
        assert (await client.get("configmaps", "a", "default")).metadata.uid == made.metadata.uid
        await client.delete("configmaps", "a", "default")
        await until_gone(client, "configmaps", "a", "default", made.metadata.uid)


use_config()
use_zone()
asyncio.run(use_parts())
