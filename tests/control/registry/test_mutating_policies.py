"""Tests for MutatingAdmissionPolicies, which apply to the writes of all clients.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.control.registry import Intent, IntentVerb, WriteResult
from tests.control.registry.policies import JANE, message_of
from tests.support.crds import tree_of
from tests.support.custom_resources import SCHEMA, SUBRESOURCES, WIDGETS, define, widget
from tests.support.registry import ADMIN, RegistryLab, config_map, deployment, pod

PODS = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
CONFIG_MAPS = {**PODS, "operations": ["CREATE", "UPDATE"], "resources": ["configmaps"]}
"""A resource rule that matches creates and updates of ConfigMaps."""


def apply(expression: str) -> dict[str, Any]:
    """Return an ApplyConfiguration mutation with this CEL expression."""
    return {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}


def patch(expression: str) -> dict[str, Any]:
    """Return a JSONPatch mutation with this CEL expression."""
    return {"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}


async def rule(
    cluster: RegistryLab,
    *mutations: dict[str, Any],
    name: str = "rule",
    on: Any = CONFIG_MAPS,
    **spec: Any,
) -> None:
    """Create a MutatingAdmissionPolicy and its binding. `on` is the resource rule to match."""
    policy_spec = {
        "matchConstraints": {"resourceRules": [on]},
        "mutations": list(mutations),
        "reinvocationPolicy": "Never",
        **spec,
    }
    await cluster.create(*message_of("MutatingAdmissionPolicy", name, policy_spec))
    binding = {"policyName": name}
    if "paramKind" in spec:
        binding["paramRef"] = {"name": "given", "parameterNotFoundAction": "Deny"}
    await cluster.create(*message_of("MutatingAdmissionPolicyBinding", name, binding))


async def attempt(cluster: RegistryLab, resource: str, message: Any) -> Any:
    """Create the object as the user Jane, and return the result or the error."""
    intent = Intent(IntentVerb.CREATE, resource, "", "", message)
    return (await cluster.registry.commit([intent], JANE))[0]


async def test_a_configuration_is_merged_into_the_object(env: RegistryLab) -> None:
    """Lists are merged by their keys, as in server-side apply. No manager owns the new fields."""
    container = 'Object.spec.containers{name: "proxy", image: variables.image}'
    await env.create("configmaps", config_map("given", image="proxy:2"))
    await rule(
        env,
        apply(f"Object{{spec: Object.spec{{containers: [{container}]}}}}"),
        on=PODS,
        paramKind={"apiVersion": "v1", "kind": "ConfigMap"},
        variables=[{"name": "image", "expression": "string(params.data.image)"}],
    )
    assert isinstance(await attempt(env, "pods", pod("web")), WriteResult)
    stored = env.get("pods", "web")
    assert [(c.name, c.image) for c in stored.spec.containers] == [
        ("main", "busybox:1"),
        ("proxy", "proxy:2"),
    ]
    assert stored.spec.containers[1].imagePullPolicy == "IfNotPresent"


async def test_patches_are_applied_in_order(env: RegistryLab) -> None:
    await rule(
        env,
        patch("[JSONPatch{op: 'add', path: '/data/' + jsonpatch.escapeKey('a/b'), value: 'x'}]"),
        patch("[JSONPatch{op: 'add', path: '/data/c', value: string(object.data.size())}]"),
        patch("[JSONPatch{op: 'test', path: '/data/c', value: '9'}]"),
        matchConditions=[{"name": "some", "expression": "object.metadata.name != 'free'"}],
    )
    message = config_map("a", key="value")
    await env.create("configmaps", config_map("free"))
    refused = await attempt(env, "configmaps", message)  # A ConfigMap key may not contain a slash.
    assert refused.reason is Reason.INVALID
    assert "data[a/b]" in refused.message
    assert dict(env.get("configmaps", "free").data) == {"key": "value"}


async def test_updates_and_batches_are_mutated(env: RegistryLab) -> None:
    await rule(env, patch("[JSONPatch{op: 'add', path: '/data/mark', value: request.operation}]"))
    intents = [
        Intent(IntentVerb.CREATE, "configmaps", "", "", config_map(f"m{number}"))
        for number in range(5)
    ]
    assert all(
        isinstance(result, WriteResult) for result in await env.registry.commit(intents, ADMIN)
    )
    assert env.get("configmaps", "m4").data["mark"] == "CREATE"
    settings = env.copy("configmaps", "m4")
    settings.data["more"] = "1"
    await env.update("configmaps", settings)
    assert env.get("configmaps", "m4").data["mark"] == "UPDATE"


@pytest.mark.parametrize(
    ("mutation", "why"),
    [
        (apply("Object{data: object.nowhere}"), "resulted in error: the key 'nowhere' is missing"),
        (
            apply("Object{spec: Object.spec{template: Object.spec.wrong{}}}"),
            'type mismatch: unexpected type name "Object.spec.wrong", expected "Object.spec.template"',  # noqa: E501
        ),
        (
            apply(
                "Object{spec: Object.spec{selector: Object.spec.selector{matchLabels: {'a': 'b'}}}}"
            ),
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: .spec.selector",  # noqa: E501
        ),
        (patch("[JSONPatch{op: 'remove', path: '/spec/none'}]"), "JSON Patch: "),
    ],
)
@pytest.mark.parametrize("failure_policy", ["Fail", "Ignore"])
async def test_failed_mutation_follows_the_failure_policy(
    env: RegistryLab, mutation: dict[str, Any], why: str, failure_policy: str
) -> None:
    resource_rule = {**PODS, "apiGroups": ["apps"], "resources": ["deployments"]}
    await rule(env, mutation, on=resource_rule, failurePolicy=failure_policy)
    result = await attempt(env, "deployments.apps", deployment())
    assert isinstance(result, ApiError) is (failure_policy == "Fail")
    if failure_policy == "Fail":
        assert result.message.startswith("policy 'rule' with binding 'rule' denied request: ")
        assert why in result.message


async def test_reinvoked_policy_sees_later_mutations(env: RegistryLab) -> None:
    """The first policy counts the keys, and the second adds one."""
    count = "[JSONPatch{op: 'add', path: '/data/count', value: string(object.data.size())}]"
    await rule(env, patch(count), name="a", reinvocationPolicy="IfNeeded")
    await rule(env, patch("[JSONPatch{op: 'add', path: '/data/b', value: '1'}]"), name="b")
    await env.create("configmaps", config_map("a"))
    assert env.get("configmaps", "a").data["count"] == "3"


async def test_custom_resources_are_mutated(env: RegistryLab) -> None:
    await define(env, tree_of(SCHEMA, **SUBRESOURCES))
    resource_rule = {**CONFIG_MAPS, "apiGroups": ["example.com"], "resources": ["widgets"]}
    await rule(env, apply("Object{spec: Object.spec{size: 3}}"), on=resource_rule)
    metadata = {"name": "a", "namespace": "default"}
    await env.create(WIDGETS, widget(env, metadata=metadata, spec={"size": 1}))
    assert b'"size":3' in env.get(WIDGETS, "a").json
