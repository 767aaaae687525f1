"""Tests for Pod Security admission, as configured by namespace labels.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.control.registry import Intent, IntentVerb
from tests.support.registry import RegistryLab, deployment, namespace, pod

PREFIX = "pod-security.kubernetes.io/"


async def _set_levels(cluster: RegistryLab, **levels: str) -> tuple[str, ...]:
    """Set Pod Security labels on the namespace "default", and return the warnings."""
    ns = cluster.copy("namespaces", "default", "")
    for mode, level in levels.items():
        ns.metadata.labels[PREFIX + mode.replace("_", "-")] = level
    intent = Intent(IntentVerb.UPDATE, "namespaces", "", "default", ns)
    result = (await cluster.commit(intent))[0]
    if isinstance(result, ApiError):
        raise result
    return result.warnings


async def test_a_pod_that_violates_the_enforced_level_is_rejected(env: RegistryLab) -> None:
    await _set_levels(env, enforce="baseline")
    await env.create("pods", pod("good"))
    violating = pod("bad")
    violating.spec.hostPID = True
    violating.spec.containers[0].securityContext.privileged = True
    with pytest.raises(ApiError) as excinfo:
        await env.create("pods", violating)
    assert excinfo.value.reason is Reason.FORBIDDEN
    assert excinfo.value.message == (
        'pods "bad" is forbidden: violates PodSecurity "baseline:latest": host namespaces '
        '(hostPID=true), privileged (container "main" must not set securityContext.privileged=true)'
    )


async def test_violating_template_gets_a_warning_and_is_accepted(env: RegistryLab) -> None:
    await _set_levels(env, enforce="baseline")
    web = deployment()
    web.spec.template.spec.hostNetwork = True
    intent = Intent(IntentVerb.CREATE, "deployments.apps", "", "", web)
    (result,) = await env.commit(intent)
    assert not isinstance(result, ApiError)
    assert result.warnings == (
        'would violate PodSecurity "baseline:latest": host namespaces (hostNetwork=true)',
    )


async def test_raising_the_level_warns_about_existing_pods(env: RegistryLab) -> None:
    for name in ("b", "a"):
        await env.create("pods", pod(name))
    warnings = await _set_levels(env, enforce="restricted", enforce_version="v1.30")
    assert warnings[0] == (
        'existing pods in namespace "default" violate the new PodSecurity enforce level '
        '"restricted:v1.30"'
    )
    assert warnings[1].startswith("a (and 1 other pod): allowPrivilegeEscalation != false, ")
    await env.update("pods", env.copy("pods", "a"), "status")


async def test_invalid_level_or_version_is_rejected(env: RegistryLab) -> None:
    with pytest.raises(ApiError, match="must be one of privileged, baseline, restricted"):
        await _set_levels(env, enforce="strict")
    ns = namespace()
    ns.metadata.labels[PREFIX + "warn-version"] = "1.30"
    with pytest.raises(ApiError, match=r'must be "latest" or "v1.x"'):
        await env.create("namespaces", ns)
