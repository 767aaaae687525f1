"""Test the defaults of pods, and that defaulting is idempotent for every supported kind.

The fixture `validator` (see conftest.py) defaults and validates a manifest as the API server does.
Its method `causes` returns the field errors of a new object.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.api import codec, kinds
from holdfast.api.objects.pods.defaults import pull_policy
from holdfast.control.validation import objects
from tests.api.objects.allocation_kinds import ALLOCATION_OBJECTS


def test_a_plain_pod(validator: Any, pod: Callable[..., Any]) -> None:
    defaulted = validator.defaulted("pods", pod())
    spec = defaulted["spec"]
    assert spec.pop("containers") == [
        {
            "name": "c",
            "image": "i",
            "imagePullPolicy": "Always",
            "resources": {},
            "terminationMessagePath": "/dev/termination-log",
            "terminationMessagePolicy": "File",
        }
    ]
    assert spec == {
        "restartPolicy": "Always",
        "dnsPolicy": "ClusterFirst",
        "terminationGracePeriodSeconds": 30,
        "schedulerName": "default-scheduler",
        "securityContext": {},
        "serviceAccountName": "default",
        "serviceAccount": "default",
        "enableServiceLinks": True,
    }
    assert defaulted["status"] == {"phase": "Pending", "qosClass": "BestEffort"}


@pytest.mark.parametrize(
    ("image", "policy"),
    [
        ("nginx", "Always"),
        ("nginx:latest", "Always"),
        ("nginx:1.25", "IfNotPresent"),
        ("localhost:5000/nginx", "Always"),
        ("localhost:5000/nginx:2", "IfNotPresent"),
        ("nginx@sha256:" + "a" * 64, "IfNotPresent"),
        ("localhost/holdfast-demo:1", "IfNotPresent"),
    ],
)
def test_pull_policy_follows_the_tag(image: str, policy: str) -> None:
    assert pull_policy(image) == policy


def test_defaults_of_container_ports_probes_and_requests(
    validator: Any, container: Callable[..., Any]
) -> None:
    tree = container(
        ports=[{"containerPort": 80}],
        readinessProbe={"httpGet": {"port": 80}},
        resources={"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "500m"}},
        env=[{"name": "N", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
    )
    defaulted = validator.defaulted("pods", tree)
    actual = defaulted["spec"]["containers"][0]
    assert actual["ports"] == [{"containerPort": 80, "protocol": "TCP"}]
    assert actual["readinessProbe"] == {
        "httpGet": {"path": "/", "port": 80, "scheme": "HTTP"},
        "timeoutSeconds": 1,
        "periodSeconds": 10,
        "successThreshold": 1,
        "failureThreshold": 3,
    }
    assert actual["resources"]["requests"] == {"cpu": "500m", "memory": "1Gi"}
    assert actual["env"][0]["valueFrom"]["fieldRef"]["apiVersion"] == "v1"
    assert defaulted["status"]["qosClass"] == "Burstable"


def test_host_network_defaults_the_host_port(validator: Any, pod: Callable[..., Any]) -> None:
    containers = [{"name": "c", "image": "i", "ports": [{"containerPort": 80}]}]
    defaulted = validator.defaulted("pods", pod(hostNetwork=True, containers=containers))
    assert defaulted["spec"]["containers"][0]["ports"][0]["hostPort"] == 80


def test_pod_templates_get_no_derived_defaults(
    validator: Any, deployment: Callable[..., Any]
) -> None:
    """Only real pods get a default hostPort, requests copied from limits and enableServiceLinks."""
    tree = deployment()
    tree["spec"]["template"]["spec"] = {
        "hostNetwork": True,
        "containers": [
            {
                "name": "c",
                "image": "i:1",
                "ports": [{"containerPort": 80}],
                "resources": {"limits": {"cpu": "1"}},
            }
        ],
    }
    for resource in ("deployments.apps", "replicasets.apps"):
        spec = validator.defaulted(resource, tree)["spec"]["template"]["spec"]
        container = spec["containers"][0]
        assert container["ports"] == [{"containerPort": 80, "protocol": "TCP"}]
        assert container["resources"] == {"limits": {"cpu": "1"}}
        assert "enableServiceLinks" not in spec
        assert validator.causes(resource, tree) == []


def test_volumes(validator: Any, pod: Callable[..., Any]) -> None:
    volumes = [
        {"name": "a"},
        {"name": "b", "configMap": {"name": "c"}},
        {"name": "d", "secret": {"secretName": "s", "defaultMode": 256}},
        {"name": "e", "hostPath": {"path": "/e"}},
    ]
    defaulted = validator.defaulted("pods", pod(volumes=volumes))
    assert defaulted["spec"]["volumes"] == [
        {"name": "a", "emptyDir": {}},
        {"name": "b", "configMap": {"name": "c", "defaultMode": 420}},
        {"name": "d", "secret": {"secretName": "s", "defaultMode": 256}},
        {"name": "e", "hostPath": {"path": "/e", "type": ""}},
    ]


def test_defaulting_keeps_explicit_values(validator: Any, pod: Callable[..., Any]) -> None:
    """Defaulting does not overwrite explicit values, even 0 and false."""
    tree = pod(terminationGracePeriodSeconds=0, enableServiceLinks=False, serviceAccount="ci")
    spec = validator.defaulted("pods", tree)["spec"]
    assert spec["terminationGracePeriodSeconds"] == 0
    assert spec["enableServiceLinks"] is False
    assert spec["serviceAccountName"] == spec["serviceAccount"] == "ci"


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

# A minimal object of each supported kind, to check that defaulting it twice changes nothing.
STABLE: dict[str, dict[str, Any]] = {
    "pods": {
        "spec": {
            "containers": [
                {
                    "name": "c",
                    "image": "i",
                    "ports": [{"containerPort": 1}],
                    "livenessProbe": {"httpGet": {"port": "http"}},
                    "resources": {"limits": {"cpu": "1"}},
                }
            ],
            "volumes": [
                {"name": "a"},
                {"name": "e", "hostPath": {"path": "/e"}},
                {"name": "c", "configMap": {"name": "c"}},
            ],
        }
    },
    "deployments.apps": {
        "spec": {
            "selector": {"matchLabels": {"a": "b"}},
            "strategy": {"rollingUpdate": {"maxSurge": 0}},
            "template": {"spec": {"containers": [{"name": "c", "image": "i"}]}},
        }
    },
    "replicasets.apps": {"spec": {"replicas": 0, "template": {"spec": {"containers": []}}}},
    "daemonsets.apps": {"spec": {"template": {"spec": {"containers": []}}}},
    "controllerrevisions.apps": {"data": {"a": 1}, "revision": 1},
    "limitranges": {"spec": {"limits": [{"type": "Container", "max": {"cpu": "2"}}]}},
    "resourcequotas": {"spec": {"hard": {"pods": "10"}, "scopes": ["BestEffort"]}},
    "applications.holdfast.dev": {"spec": {"services": [{"name": "web", "image": "web"}]}},
    "applicationreleases.holdfast.dev": {"spec": {"application": "a", "undo": {"target": 1}}},
    "servicelevelobjectives.holdfast.dev": {"spec": {"percent": 99.9, "selector": {"app": "web"}}},
    "horizontalpodautoscalers.autoscaling": {"spec": {"maxReplicas": 3, "behavior": {}}},
    "machines.holdfast.dev": {"spec": {"reboot": {"id": "a"}}},
    "nodeclaims.holdfast.dev": {"spec": {"poolName": "a"}},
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
    "storagepools.holdfast.dev": {
        "metadata": {"name": "replicated"},
        "spec": {"disks": [{"name": name, "node": name, "size": "2Gi"} for name in "abc"]},
    },
    "clusternetworks.holdfast.dev": {"metadata": {"name": "default"}, "spec": {}},
    "maintenancewindows.holdfast.dev": {"spec": {"start": "03:00"}},
    "poddisruptionbudgets.policy": {"spec": {"minAvailable": 1}},
    "volumemoves.holdfast.dev": {"spec": {"claimName": "data"}},
    "backuprepositories.holdfast.dev": {"spec": {"url": "/backups"}},
    "backups.holdfast.dev": {"spec": {"hooks": [{"name": "sync"}]}},
    "clusterupgrades.holdfast.dev": {"spec": {"release": "0.4.0"}},
    "namespacealerts.holdfast.dev": {"spec": {"key": "a"}},
    "clusteralerts.holdfast.dev": {"spec": {"key": "a"}},
    "alertreceivers.holdfast.dev": {"spec": {"secretName": "missing"}},
    "clusteralertreceivers.holdfast.dev": {"spec": {"secretName": "missing"}},
    "alertsilences.holdfast.dev": {"spec": {"endTime": "2100-01-01T00:00:00Z"}},
    "clusteralertsilences.holdfast.dev": {"spec": {"endTime": "2100-01-01T00:00:00Z"}},
    "alertconfigurations.holdfast.dev": {"metadata": {"name": "default"}, "spec": {"burst": 5}},
    "standbys.holdfast.dev": {"spec": {"repository": "main"}},
    "backupschedules.holdfast.dev": {"spec": {"schedule": "@daily"}},
    "operations.holdfast.dev": {"spec": {"restart": True}},
    "exportedservices.holdfast.dev": {"cluster": "east", "spec": {"ports": [{"port": 80}]}},
    "federationmembers.holdfast.dev": {"spec": {"endpoints": ["10.0.0.1:6445"]}},
    "placements.holdfast.dev": {"spec": {"clusters": [{"name": "eu"}]}},
    "placedobjects.holdfast.dev": {},
    "placementreports.holdfast.dev": {},
    "cronjobs.batch": {"spec": {"jobTemplate": {"spec": {"template": {"spec": {}}}}}},
    "jobs.batch": {"spec": {"template": {"spec": {"containers": []}}}},
    "statefulsets.apps": {"spec": {"template": {"spec": {"containers": []}}}},
    "peernodes.holdfast.dev": {"spec": {"member": "west", "nodeName": "node-1"}},
    "endpoints": {"subsets": [{"addresses": [{"ip": "10.0.0.1"}], "ports": [{"port": 80}]}]},
    "podtemplates": {"template": {"spec": {"containers": [{"name": "c", "image": "i"}]}}},
    "ingresses.networking.k8s.io": {"spec": {"defaultBackend": {"service": {"name": "s"}}}},
    "ingressclasses.networking.k8s.io": {
        "spec": {"controller": "a.b/c", "parameters": {"kind": "K", "name": "n"}}
    },
    "networkpolicies.networking.k8s.io": {"spec": {"egress": [{"ports": [{"port": 53}]}]}},
    "replicationcontrollers": {"spec": {"template": {"metadata": {"labels": {"a": "b"}}}}},
    "services": {
        "spec": {
            "type": "NodePort",
            "ports": [{"port": 80}, {"port": 81, "targetPort": "http"}],
            "clusterIP": "10.96.0.9",
        }
    },
    "endpointslices.discovery.k8s.io": {
        "addressType": "IPv4",
        "ports": [{"port": 80}],
        "endpoints": [],
    },
    "configmaps": {"data": {"a": "b"}},
    "secrets": {"data": {"a": "Yg=="}, "stringData": {"c": "d"}},
    "serviceaccounts": {},
    "nodes": {"spec": {"podCIDR": "10.244.1.0/24"}, "status": {"capacity": {"cpu": "4"}}},
    "namespaces": {},
    "leases.coordination.k8s.io": {"spec": {"leaseDurationSeconds": 10}},
    "persistentvolumes": {"spec": {"hostPath": {"path": "/a"}, "capacity": {"storage": "1Gi"}}},
    "persistentvolumeclaims": {"spec": {"accessModes": ["ReadWriteOnce"]}},
    "storageclasses.storage.k8s.io": {"provisioner": "kubernetes.io/no-provisioner"},
    "volumeattributesclasses.storage.k8s.io": {"driverName": "d", "parameters": {"a": "b"}},
    "csidrivers.storage.k8s.io": {"spec": {"attachRequired": False}},
    "csinodes.storage.k8s.io": {"spec": {"drivers": [{"name": "d", "nodeID": "n"}]}},
    "volumeattachments.storage.k8s.io": {"spec": {"attacher": "d", "nodeName": "n"}},
    "priorityclasses.scheduling.k8s.io": {"value": 10},
    "podgroups.scheduling.k8s.io": {"spec": {"schedulingPolicy": {"gang": {"minCount": 2}}}},
    "runtimeclasses.node.k8s.io": {"handler": "runc"},
    "roles.rbac.authorization.k8s.io": {"rules": [_RULE]},
    "clusterroles.rbac.authorization.k8s.io": {"rules": [_RULE]},
    "rolebindings.rbac.authorization.k8s.io": _BINDING,
    "clusterrolebindings.rbac.authorization.k8s.io": _BINDING,
    "certificatesigningrequests.certificates.k8s.io": {"spec": {"signerName": "a.b/c"}},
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
    "validatingadmissionpolicies.admissionregistration.k8s.io": {
        "spec": {
            "matchConstraints": {"resourceRules": [{"operations": ["CREATE"]}]},
            "validations": [{"expression": "true"}],
        }
    },
    "validatingadmissionpolicybindings.admissionregistration.k8s.io": {
        "spec": {"policyName": "a", "matchResources": {}, "validationActions": ["Deny"]}
    },
    "mutatingadmissionpolicies.admissionregistration.k8s.io": {
        "spec": {
            "matchConstraints": {"resourceRules": [{"operations": ["CREATE"]}]},
            "mutations": [
                {"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'test'}]"}}
            ],
            "reinvocationPolicy": "Never",
        }
    },
    "mutatingadmissionpolicybindings.admissionregistration.k8s.io": {"spec": {"policyName": "a"}},
    "apiservices.apiregistration.k8s.io": {
        "metadata": {"name": "v1.a.example"},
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
    **ALLOCATION_OBJECTS,
    "events": {"involvedObject": {"namespace": "default"}},
}


def test_every_supported_kind_is_covered() -> None:
    stored = {kind.resource for kind in kinds.all_kinds() if kind.built and "get" in kind.verbs}
    assert stored == set(STABLE), (
        "add a minimal valid object of the new kind to STABLE in this file"
    )


@pytest.mark.parametrize("resource", STABLE)
def test_defaults_are_in_normal_form_and_idempotent(validator: Any, resource: str) -> None:
    kind, message = validator.read(resource, {"metadata": {"name": "a"}, **STABLE[resource]})
    first_pass = message.SerializeToString(deterministic=True)
    codec.normalize(message)
    assert message.SerializeToString(deterministic=True) == first_pass, (
        "defaulting produced a message that is not in normal form"
    )
    objects.default(kind, message)
    assert message.SerializeToString(deterministic=True) == first_pass, (
        "defaulting a second time changed the object"
    )
