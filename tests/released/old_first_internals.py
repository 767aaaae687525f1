"""A program for commit a09a1d2 that calls internals which later releases changed.

It runs unchanged on that commit. Its argument is an empty directory.
"""

import asyncio
import sys
from pathlib import Path
from types import SimpleNamespace

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.cli.cluster.teardown import stop_pods
from holdfast.cli.describing.nodes import limits_of
from holdfast.cli.verbs.writing.delete import How
from holdfast.control.controllers.evictions import is_replaced
from holdfast.control.registry import preparation, sizes, subresources
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.registry.strategies.nodes import NodeStrategy
from holdfast.control.rpc.objects import reading, requests, selection
from holdfast.node.agent import host, sandboxes
from holdfast.node.machine import restarts, status
from holdfast.node.main import NodeConfig
from holdfast.node.uplink.node_object import Health
from holdfast.node.volumes import files

DIRECTORY = Path(sys.argv[1])


def use_cli():
    how = How(5, "orphan", "none", False, False, True, 9.0)
    assert (how.grace_s, how.cascade, how.timeout_s) == (5, "orphan", 9.0)
    container = {"resources": {"limits": {"memory": {"string": "1Ki"}}}}
    assert limits_of(core.Pod(spec={"containers": [container] * 2})) == {"memory": 2048}
    settings = SimpleNamespace(hollow=False, node_names=["a"], containerd_socket=DIRECTORY.joinpath)
    asyncio.run(stop_pods(settings))


def use_registry():
    assert preparation.served("pods").kind == "Pod"
    deployment = apps.Deployment(metadata={"name": "web"}, spec={"replicas": 3})
    assert sizes.first_field_bytes(deployment.SerializeToString()) == 7
    scale = subresources.scale_of(deployment)
    shown = scale.FromString(
        reading.shown(SimpleNamespace(message=deployment, revision=4), "scale")
    )
    assert (scale.spec.replicas, shown.metadata.resourceVersion) == (3, "4")
    node = core.Node(status={"capacity": {"cpu": {"string": "-1"}}})
    assert NodeStrategy.status_causes(None, node) and not Strategy.status_causes(None, node)
    owned = core.Pod(metadata={"ownerReferences": [{"kind": "Job", "controller": True}]})
    assert is_replaced(owned) and not is_replaced(core.Pod())


def use_requests():
    target = {"resource": "pods", "namespace": "shop", "name": "web"}
    intents = [
        requests.creation(wire.CreateRequest(**target)),
        requests.update(wire.UpdateRequest(**target)),
        requests.deletion(**target, options=wire.DeleteOptions()),
        requests.batched(wire.BatchWrite(**target, verb=wire.DELETE)),
    ]
    assert [intent.verb.name for intent in intents] == ["CREATE", "UPDATE", "DELETE", "DELETE"]
    assert {(intent.namespace, intent.name) for intent in intents} == {("shop", "web")}
    assert selection.Selection(wire.ListRequest(resource="pods")).kind.kind == "Pod"


def use_node():
    first = "a", DIRECTORY, DIRECTORY, "", 0, None, None, DIRECTORY, "", {}, (), {}
    assert NodeConfig(*first, 7) == NodeConfig(*first, max_pods=7)
    assert host.allocatable({"memory": "262145Ki"}) == {"memory": "1Ki"}
    assert host.disk_trouble(DIRECTORY) == "" and "Ready" in status.OWN_CONDITIONS
    assert Health("", "full").disk_trouble == "full" and not Health().disk_trouble
    assert Health().observe("", "full", 5.0).since["DiskPressure"] == ("True", 5)
    assert restarts.runs_again("Always", 0, init=False)
    assert not restarts.runs_again(policy="Always", exit_code=0, init=True)
    (DIRECTORY / "pods" / "uid").mkdir(parents=True)
    context = SimpleNamespace(data=DIRECTORY)
    assert sandboxes.leftovers(SimpleNamespace(place=context, node_context=context)) == {"uid"}
    config_map, secret = core.ConfigMap(data={"a": "b"}), core.Secret(data={"a": b"b"})
    assert files.of_config_map(core.ConfigMapVolumeSource(), found=config_map)["a"].mode == 0o644
    assert files.of_secret(core.SecretVolumeSource(defaultMode=0o400), secret)["a"].mode == 0o400


use_cli()
use_registry()
use_requests()
use_node()
