"""Tests for ValidatingAdmissionPolicies, which apply to the writes of all clients.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, for_controller
from holdfast.control.registry import Intent, IntentVerb, WriteResult
from tests.control.registry.policies import JANE, message_of
from tests.support.crds import tree_of
from tests.support.custom_resources import SCHEMA, SUBRESOURCES, WIDGETS, define, widget
from tests.support.registry import (
    ADMIN,
    RegistryLab,
    config_map,
    deployment,
    namespace,
    node,
    pod,
    service,
)

RULE = {
    "apiGroups": ["apps"],
    "apiVersions": ["v1"],
    "operations": ["CREATE", "UPDATE"],
    "resources": ["deployments"],
}


async def _policy(
    cluster: RegistryLab, *expressions: str, rule: dict[str, Any] | None = None, **spec: Any
) -> None:
    """Create the policy named "rule", which matches `RULE` with the overrides in `rule`."""
    constraints = {"resourceRules": [{**RULE, **(rule or {})}]}
    validations = [{"expression": expression} for expression in expressions]
    policy_spec = {"matchConstraints": constraints, "validations": validations, **spec}
    await cluster.create(*message_of("ValidatingAdmissionPolicy", "rule", policy_spec))


async def _bind(cluster: RegistryLab, *actions: str, name: str = "all", **spec: Any) -> None:
    """Create a binding for the policy named "rule". The default action is Deny."""
    binding_spec = {"policyName": "rule", "validationActions": list(actions or ("Deny",)), **spec}
    await cluster.create(*message_of("ValidatingAdmissionPolicyBinding", name, binding_spec))


async def _try_create(
    cluster: RegistryLab, resource: str, message: Any, caller: Identity = JANE
) -> Any:
    """Create the object as `caller`, and return the result or the error."""
    intent = Intent(IntentVerb.CREATE, resource, "", "", message)
    return (await cluster.registry.commit([intent], caller))[0]


async def test_a_policy_refuses_what_its_binding_denies(env: RegistryLab) -> None:
    await _policy(env, "object.spec.replicas <= 5")
    assert isinstance(
        await _try_create(env, "deployments.apps", deployment("free", 9)), WriteResult
    )
    await _bind(env)
    refused = await _try_create(env, "deployments.apps", deployment("web", 9))
    assert isinstance(refused, ApiError)
    assert refused.reason is Reason.INVALID
    assert refused.message == (
        "deployments.apps \"web\" is forbidden: ValidatingAdmissionPolicy 'rule' with binding "
        "'all' denied request: failed expression: object.spec.replicas <= 5"
    )
    assert env.get("deployments.apps", "web") is None
    assert isinstance(await _try_create(env, "deployments.apps", deployment("web", 5)), WriteResult)


async def test_policies_also_apply_to_controllers_and_admins(env: RegistryLab) -> None:
    await _policy(env, "object.spec.replicas <= 5")
    await _bind(env)
    for caller in (ADMIN, for_controller("deployment")):
        assert isinstance(
            await _try_create(env, "deployments.apps", deployment("web", 9), caller), ApiError
        )


async def test_update_is_validated_against_the_old_object(env: RegistryLab) -> None:
    await env.create("deployments.apps", deployment("web", 3))
    await _policy(env, "request.operation == 'CREATE' || object.spec.replicas >= oldObject.spec.replicas")  # fmt: skip  # noqa: E501
    await _bind(env)
    web = env.copy("deployments.apps", "web")
    web.spec.replicas = 4
    await env.update("deployments.apps", web)
    web.spec.replicas = 2
    with pytest.raises(ApiError, match="denied request"):
        await env.update("deployments.apps", web)
    await env.delete("deployments.apps", "web")


async def test_warn_action_returns_warnings_and_rejects_nothing(env: RegistryLab) -> None:
    await _policy(env, "object.spec.replicas <= 5", "false")
    await _bind(env, "Warn", "Audit")
    result = await _try_create(env, "deployments.apps", deployment("web", 9))
    assert isinstance(result, WriteResult)
    prefix = "Validation failed for ValidatingAdmissionPolicy 'rule' with binding 'all': "
    assert result.warnings == (
        prefix + "failed expression: object.spec.replicas <= 5",
        prefix + "failed expression: false",
    )


async def test_messages_reasons_and_variables(env: RegistryLab) -> None:
    username = "request.userInfo.username"
    validation = {
        "expression": "variables.least <= object.spec.replicas",
        "messageExpression": f"'%d or more for %s'.format([variables.least, {username}])",
        "reason": "Forbidden",
    }
    variables = [
        {"name": "base", "expression": "2"},
        {"name": "least", "expression": "variables.base * 2"},
        {"name": "broken", "expression": "object.nowhere"},
    ]
    await _policy(env, validations=[validation], variables=variables)
    await _bind(env)
    refused = await _try_create(env, "deployments.apps", deployment("web", 3))
    assert refused.reason is Reason.FORBIDDEN
    assert refused.message.endswith("denied request: 4 or more for jane")


@pytest.mark.parametrize(("failure_policy", "refused"), [("Fail", True), ("Ignore", False)])
async def test_evaluation_error_follows_the_failure_policy(
    env: RegistryLab, failure_policy: str, refused: bool
) -> None:
    await _policy(env, "object.spec.nowhere == 1", failurePolicy=failure_policy)
    await _bind(env)
    result = await _try_create(env, "deployments.apps", deployment("web"))
    assert isinstance(result, ApiError) is refused
    if refused:
        assert result.message.endswith("resulted in error: the key 'nowhere' is missing")


async def test_conditions_and_selectors_narrow_a_policy(env: RegistryLab) -> None:
    other = namespace("other")
    other.metadata.labels["env"] = "test"
    await env.create("namespaces", other)
    conditions = [{"name": "not-free", "expression": "!object.metadata.name.startsWith('free')"}]
    await _policy(env, "false", matchConditions=conditions)
    selector = {"matchExpressions": [{"key": "env", "operator": "DoesNotExist"}]}
    await _bind(env, matchResources={"namespaceSelector": selector})
    assert isinstance(await _try_create(env, "deployments.apps", deployment("web")), ApiError)
    assert isinstance(await _try_create(env, "deployments.apps", deployment("free")), WriteResult)
    unmatched = deployment("web")
    unmatched.metadata.namespace = "other"
    assert isinstance(await _try_create(env, "deployments.apps", unmatched), WriteResult)


async def test_parameters_are_objects_that_the_binding_names(env: RegistryLab) -> None:
    kind = {"apiVersion": "v1", "kind": "ConfigMap"}
    await _policy(env, "object.spec.replicas <= int(params.data.most)", paramKind=kind)
    await _bind(env, paramRef={"name": "limits", "parameterNotFoundAction": "Deny"})
    missing = await _try_create(env, "deployments.apps", deployment("web", 1))
    assert "failed to configure binding: no params found" in missing.message
    await env.create("configmaps", config_map("limits", most="2"))
    assert isinstance(await _try_create(env, "deployments.apps", deployment("web", 3)), ApiError)
    assert isinstance(await _try_create(env, "deployments.apps", deployment("web", 2)), WriteResult)


async def test_deletions_are_validated(env: RegistryLab) -> None:
    rule = {"apiGroups": [""], "operations": ["DELETE"], "resources": ["configmaps"]}
    await _policy(env, "!('keep' in oldObject.data) && object == null", rule=rule)
    await _bind(env)
    await env.create("configmaps", config_map("a", keep="yes"))
    await env.create("configmaps", config_map("b"))
    with pytest.raises(ApiError, match="denied request"):
        await env.delete("configmaps", "a")
    await env.delete("configmaps", "b")


async def test_pod_binding_is_validated_as_its_own_request(env: RegistryLab) -> None:
    rule = {"apiGroups": [""], "operations": ["CREATE"], "resources": ["pods/binding"]}
    await _policy(env, "object.target.name != 'full'", rule=rule)
    await _bind(env)
    for name in ("full", "free"):
        await env.create("nodes", node(name))
    await env.create("pods", pod("web"))
    with pytest.raises(ApiError, match="denied request"):
        await env.update("pods", pod("web", node="full"), "binding")
    await env.update("pods", pod("web", node="free"), "binding")


async def test_expressions_can_check_the_callers_permissions(env: RegistryLab) -> None:
    expression = (
        "authorizer.group('').resource('secrets').namespace('default').check('get').allowed()"
    )
    await _policy(env, expression + " || authorizer.requestResource.check('delete').allowed()")
    await _bind(env)
    assert isinstance(await _try_create(env, "deployments.apps", deployment("web")), ApiError)
    assert isinstance(
        await _try_create(env, "deployments.apps", deployment("web"), ADMIN), WriteResult
    )


async def test_policy_that_denies_everything_can_be_removed(env: RegistryLab) -> None:
    match_all = {
        "apiGroups": ["*"],
        "apiVersions": ["*"],
        "operations": ["*"],
        "resources": ["*/*"],
    }
    await _policy(env, "false", rule=match_all)
    await _bind(env)
    assert isinstance(await _try_create(env, "services", service()), ApiError)
    await env.delete("validatingadmissionpolicybindings.admissionregistration.k8s.io", "all", "")
    assert isinstance(await _try_create(env, "services", service()), WriteResult)


async def test_denial_rejects_one_write_of_a_batch_but_all_of_an_atomic_one(
    env: RegistryLab,
) -> None:
    await _policy(env, "object.spec.replicas <= 5")
    await _bind(env)
    intents = [
        Intent(IntentVerb.CREATE, "deployments.apps", "", "", deployment(name, replicas))
        for name, replicas in (("a", 1), ("b", 9), ("c", 2))
    ]
    results = await env.registry.commit(intents, JANE, atomic=True)
    assert all(isinstance(result, ApiError) for result in results)
    results = await env.registry.commit(intents, JANE, request_id=b"1" * 16)
    assert [isinstance(result, WriteResult) for result in results] == [True, False, True]
    retried = await env.registry.commit(intents, JANE, request_id=b"1" * 16)
    assert [result.revision for result in retried[::2]] == [
        result.revision for result in results[::2]
    ]
    assert str(retried[1]) == str(results[1])


async def test_custom_resources_are_validated(env: RegistryLab) -> None:
    await define(env, tree_of(SCHEMA, **SUBRESOURCES))
    rule = {"apiGroups": ["example.com"], "apiVersions": ["*"], "resources": ["widgets"]}
    await _policy(env, "object.spec.size < 5", rule=rule)
    await _bind(env)
    await env.create(
        WIDGETS, widget(env, metadata={"name": "a", "namespace": "default"}, spec={"size": 4})
    )
    with pytest.raises(ApiError, match="denied request"):
        await env.create(
            WIDGETS, widget(env, metadata={"name": "b", "namespace": "default"}, spec={"size": 5})
        )


async def test_expensive_policy_exceeds_its_budget_and_blocks_no_other_writes(
    env: RegistryLab,
) -> None:
    await _policy(env, "lists.range(900).all(x, lists.range(900).all(y, x + y >= 0))")
    await _bind(env)
    result = await _try_create(env, "deployments.apps", deployment("web"))
    assert result.message.endswith("the expression exceeds its cost budget")
    assert isinstance(await _try_create(env, "configmaps", config_map()), WriteResult)


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"validations": [{"expression": "object.spec."}]}, "spec.validations[0].expression: "),
        ({"validations": [{"expression": "1 + 1"}]}, "must evaluate to bool but got int"),
        ({"validations": []}, "validations or auditAnnotations must contain at least one item"),
        ({"failurePolicy": "Never"}, 'spec.failurePolicy: Unsupported value: "Never"'),
        ({"variables": [{"name": "a-b", "expression": "1"}]}, "must be a valid CEL identifier"),
        ({"matchConstraints": {}}, "spec.matchConstraints.resourceRules: Required value"),
    ],
)
async def test_a_bad_policy_is_refused_when_it_is_written(
    env: RegistryLab, spec: dict[str, Any], message: str
) -> None:
    with pytest.raises(ApiError) as excinfo:
        await _policy(env, "true", **spec)
    assert message in excinfo.value.message


async def test_policy_author_must_be_allowed_to_read_its_params(env: RegistryLab) -> None:
    """Otherwise a policy's messages could reveal the content of any Secret to its author."""
    rules = {"matchConstraints": {"resourceRules": [RULE]}, "validations": [{"expression": "true"}]}
    kind = {"paramKind": {"apiVersion": "v1", "kind": "Secret"}}
    resource, policy = message_of("ValidatingAdmissionPolicy", "rule", {**rules, **kind})
    refused = await _try_create(env, resource, policy)
    assert 'user jane must have "get" permission on all objects' in refused.message
    await env.create(resource, policy)
    params = {"name": "token", "parameterNotFoundAction": "Deny"}
    spec = {"policyName": "rule", "validationActions": ["Deny"], "paramRef": params}
    refused = await _try_create(env, *message_of("ValidatingAdmissionPolicyBinding", "all", spec))
    assert 'does not have "get" permission on the object' in refused.message


async def test_status_warns_about_type_errors(env: RegistryLab) -> None:
    await _policy(
        env,
        "object.spec.replicas <= variables.most",
        "object.spec.replica <= 5",
        "object.spec.template.spec.containers.all(c, c.image.startsWith('a') && c.ports == 1)",
        variables=[{"name": "most", "expression": "object.metadata.labels.size()"}],
    )
    policy = env.get("validatingadmissionpolicies.admissionregistration.k8s.io", "rule", "")
    assert policy.status.observedGeneration == policy.metadata.generation == 1
    warnings = policy.status.typeChecking.expressionWarnings
    assert [warning.fieldRef for warning in warnings] == [
        "spec.validations[1].expression",
        "spec.validations[2].expression",
    ]
    assert warnings[0].warning.startswith("apps/v1, Kind=Deployment: undefined field 'replica'")
