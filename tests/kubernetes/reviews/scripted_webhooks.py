"""Provide admission webhooks scripted by annotations, and compare the reviews that they receive.

The AdmissionReviews that Holdfast sends are compared with those recorded from Kubernetes.

On the submitted object, the annotation `deny` holds a status, `warn` a warning, `patch` a JSON
patch, and `response` fields of the admission response. With the annotation `set`, the mutating
webhook sets a label.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from tests.support.webhook_servers import Server

Tree = dict[str, Any]
REQUESTS = Path(__file__).with_name("requests.txt")
ANSWERS = Path(__file__).with_name("answers.jsonl")
GROUP = "/apis/admissionregistration.k8s.io/v1"
RULES = [
    {
        "operations": ["CREATE", "UPDATE", "DELETE"],
        "apiGroups": ["", "apps", "policy", "rbac.authorization.k8s.io", "autoscaling"],
        "apiVersions": ["v1", "v2"],
        "resources": ["*/*"],
    }
]
_REQUEST_KEYS = (
    "kind",
    "name",
    "namespace",
    "operation",
    "requestKind",
    "requestResource",
    "resource",
)
MAY_BE_MISSING = {
    "metadata.managedFields",  # set when the object is stored
    "spec.preemptionPolicy",  # Holdfast does not store these defaults in each pod
    "spec.priority",
    "spec.tolerations",
    "gracePeriodSeconds",  # absent unless the client sets it
    "fieldValidation",  # handled before the write reaches the registry
    "preconditions",
    "propagationPolicy",
}
"""Fields that may be missing from Holdfast's reviews."""
_UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MORE_REQUEST_KEYS = ("dryRun", "options", "requestSubResource", "subResource")


def lines() -> list[str]:
    """Return the request lines in order."""
    all_lines = REQUESTS.read_text().splitlines()
    return [line for line in all_lines if line and not line.startswith("#")]


def configuration(kind: str, client: Tree) -> Tree:
    """Return a webhook configuration that matches every request in these tests.

    `kind` becomes part of the name of its one webhook, and `client` is the `clientConfig`.
    """
    webhook = {
        "name": f"{kind.lower()}.example.com",
        "clientConfig": client,
        "rules": RULES,
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    return {"metadata": {"name": "all"}, "webhooks": [webhook]}


def answer(request: Tree, *, mutating: bool) -> Tree:
    """Return the admission response that the object's annotations ask for."""
    subject = request["object"] or {}
    annotations = (subject.get("metadata") or {}).get("annotations") or {}
    directives = {key: yaml.safe_load(text) for key, text in annotations.items()}
    response: Tree = {"allowed": True}
    if "set" in directives and mutating:
        directives["patch"] = [{"op": "add", "path": "/metadata/labels", "value": {"set": "yes"}}]
    if "warn" in directives:
        response["warnings"] = [directives["warn"]]
    if "deny" in directives:
        response |= {"allowed": False, "status": directives["deny"]}
    if "patch" in directives and mutating:
        patch = base64.b64encode(json.dumps(directives["patch"]).encode()).decode()
        response |= {"patchType": "JSONPatch", "patch": patch}
    return response | directives.get("response", {})


def mutate(request: Tree) -> Tree:
    return answer(request, mutating=True)


def validate(request: Tree) -> Tree:
    return answer(request, mutating=False)


def summarize(line: str, status: int, body: bytes, server: Server) -> Tree:
    """Return the response's status and message, and the first review that each webhook received."""
    tree = json.loads(body)
    summary: Tree = {"asked": line, "status": status, "reviews": {}}
    if status >= 400:
        summary |= {key: tree.get(key) for key in ("reason", "message")}
    elif line.startswith("GET"):
        summary["labels"], summary["data"] = tree["metadata"].get("labels"), tree.get("data")
    for request in server.requests:
        summary["reviews"].setdefault(request["path"], _review(request))
    server.requests.clear()
    return summary


def _review(request: Tree) -> Tree:
    summary = {key: request[key] for key in (*_REQUEST_KEYS, *_MORE_REQUEST_KEYS) if key in request}
    for key in ("object", "oldObject"):
        summary[key] = sorted(_keys(request[key], "")) if request[key] else request[key]
    return summary


def _keys(tree: Tree, path: str) -> Iterator[str]:
    """Yield the object's top-level keys and those of its metadata and spec."""
    for key, value in tree.items():
        yield path + key
        if isinstance(value, dict) and key in ("metadata", "spec"):
            yield from _keys(value, f"{key}.")


def different(actual: Tree, expected: Tree) -> Tree:
    """Return how Holdfast's response and reviews differ from Kubernetes'.

    Messages are compared only if Kubernetes' message mentions a webhook and does not quote an error
    of Go's JSON decoder.
    """
    differences = {
        key: (actual.get(key), expected[key])
        for key in ("data", "labels", "status")
        if actual.get(key) != expected.get(key)
    }
    if expected.get("reason") and actual["reason"] != expected["reason"]:
        differences["reason"] = actual["reason"], expected["reason"]
    messages = [_UID.sub("", summary.get("message") or "") for summary in (actual, expected)]
    if "webhook" in messages[1] and "json:" not in messages[1] and messages[0] != messages[1]:
        differences["message"] = messages[0], messages[1]
    if [*actual["reviews"]] != [*expected["reviews"]]:
        differences["reviews"] = [*actual["reviews"]], [*expected["reviews"]]
    else:
        for path, review in expected["reviews"].items():
            differences |= _different_review(actual["reviews"][path], review)
    return differences


def _different_review(actual: Tree, expected: Tree) -> Tree:
    """Return how two reviews differ.

    For objects and options, only missing keys count. Names that the server generated from the
    prefix "made-" are not compared.
    """
    differences = {}
    for key, value in expected.items():
        our_value = actual.get(key)
        if (key in ("object", "oldObject") and our_value and value) or key == "options":
            if missing := {*value} - {*our_value} - MAY_BE_MISSING:
                differences[key] = sorted(missing), "missing"
        elif our_value != value and not (key == "name" and value.startswith("made-")):
            differences[key] = our_value, value
    return differences
