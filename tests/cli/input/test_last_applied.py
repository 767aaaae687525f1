"""Test that applying the same manifest again writes nothing, even if it has empty values.

Every supported kind is tested, with empty values in randomly chosen fields.
"""

from __future__ import annotations

import copy
import random
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec, kinds
from holdfast.api.codec.fields import Cardinality, FieldRules, JsonForm, json_fields
from holdfast.api.codec.special_types import FORMS
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.cli.input import last_applied
from holdfast.cli.input.manifests import ObjectManifest
from tests.api.objects.allocation_kinds import ALLOCATION_OBJECTS
from tests.support.certificates import certificate_request
from tests.support.objects import decoded
from tests.support.rpc_server import Site, site

Tree = dict[str, Any]

OBJECTS_PER_KIND = 4  # The number of objects to test for each kind.
TRIES = 40  # The most objects to generate, because those with an empty required field are rejected.
EMPTY_VALUES_PER_OBJECT = 3  # The number of empty values in each object.

_CONTAINER = {
    "name": "c",
    "image": "i:1",
    "ports": [{"containerPort": 80, "name": "p"}],
    "env": [
        {"name": "A", "value": "b"},
        {"name": "S", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}},
    ],
    "livenessProbe": {"httpGet": {"port": "p"}},
    "resources": {"limits": {"cpu": "1000m"}, "requests": {"cpu": 0.5}},
    "volumeMounts": [{"name": "a", "mountPath": "/a"}],
}
_POD = {
    "containers": [_CONTAINER],
    "volumes": [{"name": "a"}, {"name": "b", "configMap": {"name": "c"}}],
    "nodeSelector": {"a": "b"},
    "tolerations": [{"key": "a", "operator": "Exists"}],
}
_TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": _POD}
_REPLICAS = {"selector": {"matchLabels": {"a": "b"}}, "template": _TEMPLATE}

_RULE = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}
_WEBHOOK = {
    "name": "a.example.com",
    "clientConfig": {"service": {"namespace": "a", "name": "b"}},
    "rules": [
        {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["pods"]}
    ],
    "sideEffects": "None",
    "admissionReviewVersions": ["v1"],
}
_BINDING = {
    "roleRef": {"kind": "ClusterRole", "name": "view"},
    "subjects": [{"kind": "User", "name": "jane"}],
}

# A valid object of each supported kind, without metadata, to which the test adds empty values.
BASES: dict[str, Tree] = {
    "pods": {"spec": _POD},
    "deployments.apps": {"spec": {"strategy": {"rollingUpdate": {"maxSurge": 0}}, **_REPLICAS}},
    "replicasets.apps": {"spec": _REPLICAS},
    "daemonsets.apps": {
        "spec": {"updateStrategy": {"rollingUpdate": {"maxSurge": 0}}, **_REPLICAS}
    },
    "controllerrevisions.apps": {"data": {"a": 1}, "revision": 1},
    "limitranges": {"spec": {"limits": [{"type": "Container", "max": {"cpu": "2000m"}}]}},
    "resourcequotas": {"spec": {"hard": {"cpu": "2000m"}, "scopes": ["NotBestEffort"]}},
    "applications.holdfast.dev": {"spec": {"services": [{"name": "web", "image": "web"}]}},
    "applicationreleases.holdfast.dev": {"spec": {"application": "a", "undo": {"target": 1}}},
    "servicelevelobjectives.holdfast.dev": {"spec": {"percent": 99.9, "selector": {"app": "web"}}},
    "horizontalpodautoscalers.autoscaling": {
        "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"},
            "maxReplicas": 3,
            "behavior": {"scaleDown": {"selectPolicy": "Min"}},
        }
    },
    "machines.holdfast.dev": {"spec": {"reboot": {"id": "a"}}},
    "clusternetworks.holdfast.dev": {"spec": {"encryption": "None"}},
    "maintenancewindows.holdfast.dev": {"spec": {"start": "03:00"}},
    "poddisruptionbudgets.policy": {"spec": {"minAvailable": "50%", "selector": {}}},
    "volumemoves.holdfast.dev": {"spec": {"claimName": "data"}},
    "backuprepositories.holdfast.dev": {
        "spec": {"url": "/backups", "secretRef": {"namespace": "default", "name": "restic"}}
    },
    "backups.holdfast.dev": {"spec": {"repository": "main"}},
    "namespacealerts.holdfast.dev": {"spec": {"key": "a"}},
    "clusteralerts.holdfast.dev": {"spec": {"key": "a"}},
    "alertreceivers.holdfast.dev": {"spec": {"secretName": "missing"}},
    "clusteralertreceivers.holdfast.dev": {"spec": {"secretName": "missing"}},
    "alertsilences.holdfast.dev": {"spec": {"endTime": "2100-01-01T00:00:00Z"}},
    "clusteralertsilences.holdfast.dev": {"spec": {"endTime": "2100-01-01T00:00:00Z"}},
    "alertconfigurations.holdfast.dev": {"spec": {"burst": 5}},
    "standbys.holdfast.dev": {"spec": {"repository": "main"}},
    "backupschedules.holdfast.dev": {
        "spec": {"schedule": "@daily", "template": {"repository": "main"}}
    },
    "operations.holdfast.dev": {"spec": {"podNames": ["web"], "command": ["true"]}},
    "cronjobs.batch": {
        "spec": {
            "schedule": "@daily",
            "jobTemplate": {"spec": {"template": {"spec": {**_POD, "restartPolicy": "Never"}}}},
        }
    },
    "jobs.batch": {"spec": {"template": {"spec": {**_POD, "restartPolicy": "Never"}}}},
    "peernodes.holdfast.dev": {"spec": {"member": "west", "nodeName": "node-1"}},
    "statefulsets.apps": {"spec": _REPLICAS},
    "endpoints": {"subsets": [{"addresses": [{"ip": "10.0.0.1"}], "ports": [{"port": 80}]}]},
    "podtemplates": {"template": {"metadata": {"labels": {"a": "b"}}, "spec": _POD}},
    "ingresses.networking.k8s.io": {
        "spec": {"defaultBackend": {"service": {"name": "s", "port": {"number": 80}}}}
    },
    "ingressclasses.networking.k8s.io": {"spec": {"controller": "a.b/c"}},
    "networkpolicies.networking.k8s.io": {"spec": {"ingress": [{"ports": [{"port": 80}]}]}},
    "replicationcontrollers": {"spec": {**_REPLICAS, "selector": {"a": "b"}}},
    "services": {"spec": {"type": "NodePort", "ports": [{"port": 80}]}},
    "endpointslices.discovery.k8s.io": {
        "addressType": "IPv4",
        "ports": [{"port": 80}],
        "endpoints": [{"addresses": ["10.0.0.1"]}],
    },
    "configmaps": {"data": {"a": "b"}},
    "secrets": {"data": {"a": "Yg=="}, "stringData": {"c": "d"}},
    "serviceaccounts": {"secrets": [{"name": "a"}]},
    "nodes": {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}},
    "namespaces": {"spec": {}},
    "leases.coordination.k8s.io": {"spec": {"leaseDurationSeconds": 10}},
    "persistentvolumes": {
        "spec": {
            "hostPath": {"path": "/a"},
            "capacity": {"storage": "1024Mi"},
            "accessModes": ["ReadWriteOnce"],
        }
    },
    "persistentvolumeclaims": {
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1024Mi"}},
        }
    },
    "storageclasses.storage.k8s.io": {
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    },
    "volumeattributesclasses.storage.k8s.io": {"driverName": "d", "parameters": {"a": "b"}},
    "csidrivers.storage.k8s.io": {"spec": {"attachRequired": False}},
    "csinodes.storage.k8s.io": {"spec": {"drivers": [{"name": "d", "nodeID": "n"}]}},
    "volumeattachments.storage.k8s.io": {
        "spec": {"attacher": "d", "nodeName": "n", "source": {"persistentVolumeName": "v"}}
    },
    "certificatesigningrequests.certificates.k8s.io": {
        "spec": {
            "request": b64encode(certificate_request("jane")).decode(),
            "signerName": "a.b/c",
            "usages": ["client auth"],
        }
    },
    "customresourcedefinitions.apiextensions.k8s.io": {
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"plural": "as", "kind": "A"},
            "versions": [
                {
                    "name": "v1",
                    "served": True,
                    "storage": True,
                    "schema": {"openAPIV3Schema": {"type": "object"}},
                }
            ],
        }
    },
    "podgroups.scheduling.k8s.io": {"spec": {"schedulingPolicy": {"gang": {"minCount": 2}}}},
    "priorityclasses.scheduling.k8s.io": {"value": 10, "description": "a"},
    "runtimeclasses.node.k8s.io": {"handler": "runc"},
    "roles.rbac.authorization.k8s.io": {"rules": [_RULE]},
    "clusterroles.rbac.authorization.k8s.io": {"rules": [_RULE]},
    "rolebindings.rbac.authorization.k8s.io": _BINDING,
    "clusterrolebindings.rbac.authorization.k8s.io": _BINDING,
    "validatingadmissionpolicies.admissionregistration.k8s.io": {
        "spec": {
            "matchConstraints": {
                "resourceRules": [
                    {
                        "operations": ["CREATE"],
                        "apiGroups": [""],
                        "apiVersions": ["v1"],
                        "resources": ["pods"],
                    }
                ]
            },
            "validations": [{"expression": "true"}],
        }
    },
    "validatingadmissionpolicybindings.admissionregistration.k8s.io": {
        "spec": {"policyName": "a", "validationActions": ["Deny"]}
    },
    "mutatingadmissionpolicies.admissionregistration.k8s.io": {
        "spec": {
            "matchConstraints": {
                "resourceRules": [
                    {
                        "operations": ["CREATE"],
                        "apiGroups": [""],
                        "apiVersions": ["v1"],
                        "resources": ["pods"],
                    }
                ]
            },
            "mutations": [
                {"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'test'}]"}}
            ],
            "reinvocationPolicy": "Never",
        }
    },
    "mutatingadmissionpolicybindings.admissionregistration.k8s.io": {"spec": {"policyName": "a"}},
    "apiservices.apiregistration.k8s.io": {
        "spec": {
            "group": "a.example",
            "version": "v1",
            "groupPriorityMinimum": 1,
            "versionPriority": 1,
            "service": {"namespace": "a", "name": "a"},
        },
    },
    "validatingwebhookconfigurations.admissionregistration.k8s.io": {"webhooks": [_WEBHOOK]},
    "mutatingwebhookconfigurations.admissionregistration.k8s.io": {"webhooks": [_WEBHOOK]},
    "storedimages.holdfast.dev": {
        "spec": {
            "image": "holdfast.internal/a:1",
            "blobs": [
                {
                    "digest": "sha256:" + "0" * 64,
                    "mediaType": "application/vnd.oci.image.manifest.v1+json",
                }
            ],
        }
    },
    "nodepools.holdfast.dev": {
        "spec": {
            "maxSize": 0,
            "price": "1$/h",
            "allocatable": {"cpu": "1", "memory": "1Gi"},
            "provider": {"command": {"name": "absent"}},
        }
    },
    **ALLOCATION_OBJECTS,
    "events": {"involvedObject": {"namespace": "default"}},
}


def test_every_supported_kind_is_covered() -> None:
    stored = {kind.resource for kind in kinds.all_kinds() if kind.built and "get" in kind.verbs}
    stored.remove("federationmembers.holdfast.dev")  # Users cannot create one.
    stored.remove("exportedservices.holdfast.dev")
    stored.remove("nodeclaims.holdfast.dev")
    stored.remove("clusterupgrades.holdfast.dev")  # Only one at a time can be created.
    stored.remove("storagepools.holdfast.dev")  # It needs three nodes.
    # A Placement needs a template namespace, and Holdfast writes the other two kinds.
    stored -= {placements.RESOURCE, placements.PLACED, placements.REPORTS}
    assert stored == set(BASES), "add a minimal valid object of the new kind to BASES in this file"


def _empties(field: FieldRules) -> list[Any]:
    """Return the ways to write an empty value for this field in a manifest."""
    if field.many is Cardinality.LIST:
        return [[], None]
    if field.many is Cardinality.MAP:
        return [{}, None, {"k": None}]
    if field.message is not None and field.message.full_name in FORMS:
        return [None]
    zero_values = {
        JsonForm.INTEGER: 0,
        JsonForm.NUMBER: 0,
        JsonForm.BOOLEAN: False,
        JsonForm.MESSAGE: {},
    }
    return [zero_values.get(field.form, ""), None]


def _empty_value_choices(tree: Tree, descriptor: Any) -> Iterator[tuple[Tree, str, Any]]:
    """Yield (parent object, field name, empty value) for each way to set a field to empty."""
    for name, field in json_fields(descriptor).items():
        if name in ("name", "namespace", "status", "storageClassName"):
            continue  # these are never made empty; for example, a claim's class cannot be unset
        value = tree.get(name)
        yield from ((tree, name, empty) for empty in _empties(field))
        if (
            field.message is None
            or field.message.full_name in FORMS
            or field.many is Cardinality.MAP
        ):
            continue
        for item in value if isinstance(value, list) else [value]:
            if isinstance(item, dict):
                yield from _empty_value_choices(item, field.message)


def _manifest(kind: kinds.Kind, tree: Tree) -> ObjectManifest:
    message = decoded(kind.message, tree)
    return ObjectManifest(kind, message, tree, "test.yaml:1")


def _object(kind: kinds.Kind, name: str, rng: random.Random) -> ObjectManifest:
    """Return a manifest of this kind in which some randomly chosen fields have empty values."""
    tree = copy.deepcopy(BASES[kind.resource])
    if kind.kind == "CustomResourceDefinition":  # its name must match its plural and group
        tree["spec"]["names"]["plural"], name = name, f"{name}.example.com"
    if kind.kind == "APIService":
        tree["spec"]["version"], name = name, f"{name}.a.example"
    if kind.kind in ("AlertConfiguration", "ClusterNetwork"):
        name = "default"
    if kind.kind == "IPAddress":
        name = f"10.96.1.{name[1:]}"
    tree["metadata"] = {"name": name, **({"namespace": "default"} if kind.namespaced else {})}
    choices = list(_empty_value_choices(tree, kind.message.DESCRIPTOR))
    for parent, field, empty in rng.sample(choices, EMPTY_VALUES_PER_OBJECT):
        parent[field] = copy.deepcopy(empty)
    return _manifest(kind, tree)


async def _apply(rpc_site: Site, manifest: ObjectManifest, current: Any) -> Any:
    """Patch an existing object as `holdfast apply` does."""
    patch = last_applied.three_way_patch(manifest, current)
    if not patch:
        return current
    meta, body = current.metadata, last_applied.to_bytes(patch)
    return await rpc_site.client.patch(
        manifest.resource, meta.name, meta.namespace, "strategic", body
    )


def _without_last_applied(message: Any) -> Tree:
    """Return the object without the last-applied annotation, resourceVersion and managedFields."""
    tree = codec.to_json(message)
    for field in ("resourceVersion", "managedFields"):
        tree["metadata"].pop(field, None)
    tree["metadata"]["annotations"].pop(LAST_APPLIED)
    return tree


@pytest.fixture
async def rpc_site(tmp_path: Path) -> Any:
    """Yield an API server that runs in this process, with a client for it."""
    async with site(tmp_path) as server:
        yield server


@pytest.mark.parametrize("resource", BASES)
async def test_an_object_that_is_applied_again_is_not_written(
    rpc_site: Site, resource: str
) -> None:
    kind, rng, accepted = kinds.by_resource(resource), random.Random(resource), 0
    for number in range(TRIES):
        if accepted == OBJECTS_PER_KIND:
            break
        manifest = _object(kind, f"x{number}", rng)
        try:
            created = await rpc_site.client.create(
                resource, last_applied.with_last_applied(manifest)
            )
        except ApiError:
            continue
        accepted += 1
        reapplied = await _apply(rpc_site, manifest, created)
        assert reapplied.metadata.resourceVersion == created.metadata.resourceVersion, manifest.tree
        exported = _manifest(kind, codec.to_json(created, kind))
        replaced = await rpc_site.client.update(resource, last_applied.to_replace(exported))
        assert _without_last_applied(replaced) == _without_last_applied(created), manifest.tree
        applied = await _apply(rpc_site, exported, replaced)
        assert applied.metadata.resourceVersion == replaced.metadata.resourceVersion, manifest.tree
        if kind.kind == "ClusterNetwork":  # the only one cannot be deleted
            return
        if kind.kind == "AlertConfiguration":  # there can be only one
            await rpc_site.client.delete(resource, "default")
    assert accepted == OBJECTS_PER_KIND
