"""Build the MutatingAdmissionPolicies and requests for the cases in mutations.yaml."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import yaml

Tree = dict[str, Any]
CASES = Path(__file__).with_name("mutations.yaml")
ANSWERS = Path(__file__).with_name("mutations.jsonl")
"""The expected result of each case, recorded from a real kube-apiserver."""
GROUP = "/apis/admissionregistration.k8s.io/v1"
_PATHS = {"Pod": "pods", "Service": "services", "ConfigMap": "configmaps"}
_IGNORED = ("clusterIP", "clusterIPs", "preemptionPolicy", "priority", "serviceAccount")
"""Spec fields that are not compared: allocated addresses, and defaults that Holdfast does not store
in each pod.
"""
_ALSO_IGNORED = ("serviceAccountName", "tolerations", "ipFamilies")
"""The continuation of `_IGNORED`."""


class Case(NamedTuple):
    """An object to create, and the CEL expressions with which a policy mutates it."""

    name: str
    mutations: list[str]
    object: Tree

    @property
    def line(self) -> str:
        """The request line that creates the object."""
        tree = {**self.object, "metadata": {"name": self.name}}
        if tree["kind"] == "Pod":  # The recorded server has no ServiceAccount admission.
            tree["spec"] = {**tree["spec"], "automountServiceAccountToken": False}
        return f"POST {_PATHS[tree['kind']]} {json.dumps(tree)}"


def cases() -> list[Case]:
    """Return every test case."""
    by_name: Mapping[str, Tree] = yaml.safe_load(CASES.read_text())
    return [Case(name, case["mutations"], case["object"]) for name, case in by_name.items()]


def policies() -> Iterator[str]:
    """Yield the request lines that create a policy and its binding for each case.

    Each policy matches only the object of its case, by name.
    """
    for case in cases():
        resource = _PATHS[case.object["kind"]]
        rule = {
            "apiGroups": [""],
            "apiVersions": ["v1"],
            "operations": ["CREATE"],
            "resources": [resource],
            "resourceNames": [case.name],
        }
        spec = {
            "matchConstraints": {"resourceRules": [rule]},
            "mutations": [_mutation(expression) for expression in case.mutations],
            "reinvocationPolicy": "Never",
        }
        for kind, object_spec in (
            ("policies", spec),
            ("policybindings", {"policyName": case.name}),
        ):
            tree = {"metadata": {"name": case.name}, "spec": object_spec}
            yield f"POST {GROUP}/mutatingadmission{kind} {json.dumps(tree)}"


def _mutation(expression: str) -> Tree:
    if expression.startswith("["):
        return {"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}
    return {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}


def summarize(case: Case, status: int, body: bytes) -> Tree:
    """Return the parts of a response that are compared: the object, or which policy denied it."""
    tree = json.loads(body)
    if status >= 400:
        parts = tree["message"].partition(" denied request: ")
        return {"case": case.name, "denied": parts[0] if parts[1] else status}
    metadata = {key: tree["metadata"].get(key) for key in ("annotations", "labels")}
    spec = {
        key: value
        for key, value in tree.get("spec", {}).items()
        if key not in (*_IGNORED, *_ALSO_IGNORED, "automountServiceAccountToken")
    }
    return {"case": case.name, "metadata": metadata, "data": tree.get("data"), "spec": spec}
