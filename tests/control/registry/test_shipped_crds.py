"""Test the installation of the shipped CustomResourceDefinitions."""

from __future__ import annotations

import pytest

from holdfast.api import codec
from holdfast.api.crd import bundles
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.gateway import gateway
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.controllers import create_controllers
from holdfast.control.features.gateway.setup import ADDED_KINDS, GATEWAY_API
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.shipped_crds import (
    install_crds,
    shipped_definitions,
)
from holdfast.control.validation.crd import crds
from holdfast.control.validation.crd.shipped import SHIPPED_DIGESTS, is_shipped, version_digest
from tests.support.world import ADMIN, World


def installed(world: World) -> list[str]:
    return [entry.key.name for entry in world.cache.list(CRD_RESOURCE)]


def test_the_definitions_that_skip_validation_are_valid() -> None:
    definitions = [crd for directory in bundles.DIRECTORIES for crd in bundles.read(directory)]
    versions = [version for definition in definitions for version in definition.spec.versions]
    assert set(map(version_digest, versions)) == SHIPPED_DIGESTS
    for version in versions:
        version.schema.openAPIV3Schema.description += " Changed."
        assert not is_shipped(version)
    for definition in definitions:
        definition.spec.conversion.strategy = "None"
        definition.spec.names.listKind = f"{definition.spec.names.kind}List"
        crds.validate(definition, errors := FieldErrors())
        assert not errors


async def test_the_definitions_are_installed_once() -> None:
    world = await World().boot()
    world.start(*create_controllers())
    await install_crds(world.registry, world.cache, GATEWAY_API)
    assert len(installed(world)) == 10
    assert gateway.HTTP_ROUTES in installed(world)
    deletes = [Intent(IntentVerb.DELETE, CRD_RESOURCE, "", name) for name in installed(world)]
    await world.registry.commit(deletes, ADMIN)
    await world.settle()
    await install_crds(world.registry, world.cache, GATEWAY_API)
    assert installed(world) == []


async def test_a_cluster_with_its_own_definitions_gets_none() -> None:
    world = await World().boot()
    await world.create(CRD_RESOURCE, codec.to_json(shipped_definitions(GATEWAY_API)[0]))
    await install_crds(world.registry, world.cache, GATEWAY_API)
    assert installed(world) == [gateway.BACKEND_TLS_POLICIES]


@pytest.mark.parametrize("version", ["v1.6.3", "v1.2.0", None])
async def test_added_kinds_are_installed_once_beside_the_same_version(version: str | None) -> None:
    world = await World().boot()
    world.start(*create_controllers())
    if version:
        [earlier] = [
            crd
            for crd in shipped_definitions(GATEWAY_API)
            if crd.metadata.name == gateway.GATEWAY_CLASSES
        ]
        earlier.metadata.annotations[f"{gateway.GROUP}/bundle-version"] = version
        await world.create(CRD_RESOURCE, codec.to_json(earlier))
    await install_crds(world.registry, world.cache, ADDED_KINDS)
    added = set(installed(world)) - {gateway.GATEWAY_CLASSES}
    assert added == set(ADDED_KINDS.names if version == "v1.6.3" else ())
    for name in added:
        await world.delete(CRD_RESOURCE, name)
    await world.settle()
    await install_crds(world.registry, world.cache, ADDED_KINDS)
    assert set(installed(world)) <= {gateway.GATEWAY_CLASSES}


async def test_a_policy_that_rejects_the_definitions_does_not_stop_the_leader() -> None:
    world = await World().boot()
    plural, _, _ = CRD_RESOURCE.partition(".")
    rule = {
        "apiGroups": ["*"],
        "apiVersions": ["*"],
        "operations": ["CREATE"],
        "resources": [plural],
    }
    specs = {
        "validatingadmissionpolicies.admissionregistration.k8s.io": {
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": "false"}],
        },
        "validatingadmissionpolicybindings.admissionregistration.k8s.io": {
            "policyName": "no-crds",
            "validationActions": ["Deny"],
        },
    }
    for resource, spec in specs.items():
        await world.create(resource, {"metadata": {"name": "no-crds"}, "spec": spec})
    await install_crds(world.registry, world.cache, GATEWAY_API)
    assert installed(world) == []
    for resource in specs:
        await world.delete(resource, "no-crds")
    await install_crds(world.registry, world.cache, GATEWAY_API)
    assert len(installed(world)) == 10
