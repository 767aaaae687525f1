"""Tests for the validation of the kinds that allocate addresses, storage, concurrency and devices.

These are ServiceCIDR, IPAddress, CSIStorageCapacity, and the kinds of API Priority and Fairness and
of dynamic resource allocation.

`World` is an in-memory cluster with a clock that the test controls. An `Intent` is one write
request to the API server.
"""

from __future__ import annotations

import copy
import re
import subprocess
import sys
from typing import Any

import pytest

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.objects.quotas.names import DEVICE_CLAIMS
from holdfast.control.registry import Intent, IntentVerb
from tests.api.objects.allocation_kinds import ALLOCATION_OBJECTS
from tests.support.objects import decoded
from tests.support.world import ADMIN, World

PRIORITY_LEVEL, RULE = "prioritylevelconfiguration", "spec.rules[0]"
EXACTLY = "spec.devices.requests[0].exactly"
INVALID = [
    ("servicecidr", "spec.cidrs", []),
    ("servicecidr", "spec.cidrs", ["10.96.0.0/24", "10.96.1.0/24"]),
    *(
        ("servicecidr", "spec.cidrs[0]", text)
        for text in ("10.96.0.1/24", "fd00::/64", "10.96.0.0/31", "10.244.0.0/24", "x")
    ),
    *(("ip", "metadata.name", text) for text in ("a", "FD00::1", "::ffff:a60:1", "10.96.0.10")),
    ("ip", "spec.parentRef", None),
    ("ip", "spec.parentRef.name", "a/b"),
    ("csistoragecapacity", "storageClassName", ""),
    ("csistoragecapacity", "capacity", "-1"),
    ("flowschema", "spec.matchingPrecedence", 1),
    ("flowschema", f"{RULE}.subjects[0].group", {"name": "a"}),
    ("flowschema", f"{RULE}.subjects[0].user.name", "system:node:n1"),
    ("flowschema", f"{RULE}.resourceRules[0].verbs", ["*", "get"]),
    ("flowschema", f"{RULE}.resourceRules[0].verbs", ["read"]),
    ("flowschema", f"{RULE}.resourceRules[0].namespaces", []),
    ("flowschema", f"{RULE}.nonResourceRules[0].nonResourceURLs[0]", "/a*"),
    (PRIORITY_LEVEL, "spec.limited", None),
    (PRIORITY_LEVEL, "spec.limited.lendablePercent", 50),
    (PRIORITY_LEVEL, "spec.limited.nominalConcurrencyShares", -1),
    (PRIORITY_LEVEL, "spec.limited.limitResponse.queuing.handSize", 11),
    ("deviceclass", "spec.extendedResourceName", "a.io/gpu"),
    ("deviceclass", "spec.selectors[0].cel.expression", "device.driver"),
    ("deviceclass", "spec.config[0].opaque.parameters", None),
    ("resourceclaim", f"{EXACTLY}.adminAccess", True),
    ("resourceclaim", f"{EXACTLY}.count", -1),
    ("resourceclaim", "spec.devices.constraints[0].requests[1]", "nic/one"),
    ("resourceclaim", "spec.devices.constraints[0].matchAttribute", "bus"),
    ("resourceclaimtemplate", f"spec.{EXACTLY}.allocationMode", "Some"),
    ("resourceclaimtemplate", "spec.metadata.name", "a"),
    ("resourceslice", "spec.pool.name", "a//b"),
    ("resourceslice", "spec.allNodes", False),
    ("resourceslice", "spec.devices[0].taints", [{"key": "a", "effect": "NoExecute"}]),
    ("resourceslice", "spec.devices[0].attributes[v].version", "1.2"),
    ("resourceslice", "spec.devices[0].capacity[size].requestPolicy", {}),
]
"""Invalid values, as (kind, field path, value)."""
IMMUTABLE = [
    ("servicecidr", "spec.cidrs[0]", "10.96.1.0/24"),
    ("ip", "spec.parentRef.name", "b"),
    ("csistoragecapacity", "nodeTopology", {}),
    ("resourceclaim", f"{EXACTLY}.count", 2),
    ("resourceclaimtemplate", f"spec.{EXACTLY}.count", 2),
    ("resourceslice", "spec.nodeName", "n2"),
]
"""Changes to immutable fields, as (kind, field path, new value)."""


def _write(verb: IntentVerb, word: str, path: str = "metadata.labels", value: Any = None) -> Intent:
    """Return a write of an example object, with the field at `path` set to `value`.

    `word` names the object's kind as on the command line.
    """
    kind = kinds.by_word(word)
    parent: Any = copy.deepcopy(ALLOCATION_OBJECTS[kind.resource])
    tree = parent
    tree["metadata"] = {"name": "10.96.0.7", "namespace": "default" if kind.namespaced else ""}
    *steps, last = (int(step) if step.isdigit() else step for step in re.findall(r"\w+", path))
    for step in steps:
        parent = parent[step] if isinstance(step, int) else parent.setdefault(step, {})
    parent[last] = value
    message = decoded(kind.message, tree)
    return Intent(verb, kind.resource, "", "", message, path if path == "status" else "")


async def test_each_invalid_value_is_rejected_with_its_field_path() -> None:
    world = await World().boot()
    for word, path, value in INVALID:
        with pytest.raises(ApiError) as refused:
            await world.do(_write(IntentVerb.CREATE, word, path, value))
        assert [cause.field for cause in refused.value.causes] == [path]


async def test_immutable_fields_cannot_be_changed() -> None:
    world = await World().boot()
    for word, path, value in IMMUTABLE:
        await world.do(_write(IntentVerb.CREATE, word))
        with pytest.raises(ApiError, match="immutable"):
            await world.do(_write(IntentVerb.UPDATE, word, path, value))


async def test_creating_a_dra_object_returns_a_warning() -> None:
    world = await World().boot()
    for resource in ALLOCATION_OBJECTS:
        (result,) = await world.registry.commit([_write(IntentVerb.CREATE, resource)], ADMIN)
        assert not isinstance(result, ApiError)
        assert bool(result.warnings) == resource.endswith(".resource.k8s.io")


async def test_resource_claim_status_is_validated_against_its_requests() -> None:
    world = await World().boot()
    await world.do(_write(IntentVerb.CREATE, DEVICE_CLAIMS))
    result = {"request": "disk", "driver": "a.io", "pool": "a", "device": "d"}
    for status, message in (
        ({"allocation": {"devices": {"results": [result]}}}, "must name a request"),
        ({"reservedFor": [{"resource": "pods", "name": "a", "uid": "u"}]}, "has no allocation"),
        ({"devices": [{"device": "d"}]}, "status.devices: not supported"),
    ):
        with pytest.raises(ApiError, match=message):
            await world.do(_write(IntentVerb.UPDATE, DEVICE_CLAIMS, "status", status))
    await world.do(_write(IntentVerb.UPDATE, DEVICE_CLAIMS, "status", {"allocation": {}}))


async def test_quotas_count_the_devices_that_claims_ask_for() -> None:
    """The example claim asks for 1 + 2 devices. A request in the mode All counts as 32."""
    world = await World().boot()
    spec = {"hard": {"a.deviceclass.resource.k8s.io/devices": "2"}}
    await world.create(
        "resourcequotas", {"metadata": {"name": "q", "namespace": "default"}, "spec": spec}
    )
    with pytest.raises(ApiError, match="devices=34"):
        await world.do(_write(IntentVerb.CREATE, DEVICE_CLAIMS, f"{EXACTLY}.allocationMode", "All"))
    with pytest.raises(ApiError, match="devices=3,"):
        await world.do(_write(IntentVerb.CREATE, DEVICE_CLAIMS))


def test_importing_api_objects_does_not_load_dra_or_flow_control() -> None:
    program = "import sys, holdfast.api.objects; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert not re.findall(r"objects\.(?:devices|flows)|api\.(?:resource|flowcontrol)", loaded)
