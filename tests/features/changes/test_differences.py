"""Test how the change history names changed fields, and which values it hides."""

from __future__ import annotations

import pytest

from holdfast.api import codec, kinds
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.control.features.changes import differences

HIDDEN = "hidden"


def compare(resource: str, old: dict, new: dict) -> dict:
    kind = kinds.by_resource(resource)
    stored = [codec.from_json(kind.message, tree)[0].SerializeToString() for tree in (old, new)]
    fields = [
        differences.to_field_change(resource, difference)
        for difference in filter(None, differences.compare(kind, *stored))
    ]
    assert not any(field.before or field.after for field in fields if field.redacted)
    return {f.path: HIDDEN if f.redacted else (f.before, f.after) for f in fields}


def pod(**container) -> dict:
    return {"spec": {"containers": [{"name": "token-service", **container}]}}


def variable(name: str, value: str) -> dict:
    return pod(env=[{"name": name, "value": value}])


def reference(name: str, key: str) -> dict:
    source = {"secretKeyRef": {"name": name, "key": key}}
    return pod(env=[{"name": "PASSWORD", "valueFrom": source}])


@pytest.mark.parametrize(
    ("old", "new", "path", "expected"),
    [
        (pod(image="token:1"), pod(image="token:2"), "image", ("token:1", "token:2")),
        (pod(workingDir="/a"), pod(), "workingDir", ("/a", "")),
        (pod(), variable("MODE", "fast"), "env[MODE].value", ("", "fast")),
        (pod(args=["a"]), pod(args=["a", "b"]), "args", ('["a"]', '["a","b"]')),
        (pod(), pod(ports=[{"containerPort": 80}]), "ports[80/TCP]", ("", "{}")),
        (
            reference("a", "x"),
            reference("a", "y"),
            "env[PASSWORD].valueFrom.secretKeyRef.key",
            ("x", "y"),
        ),
        (
            variable("DB_PASSWORD", "a"),
            variable("DB_PASSWORD", "b"),
            "env[DB_PASSWORD].value",
            HIDDEN,
        ),
        (variable("STRIPE_KEY", "a"), pod(), "env[STRIPE_KEY].value", HIDDEN),
        (pod(), variable("URL", "postgres://app:x@db/app"), "env[URL].value", HIDDEN),
        (pod(), variable("URL", "https://ghp_x@git.example/app"), "env[URL].value", HIDDEN),
        (pod(args=["--password", "x"]), pod(args=["-v"]), "args", HIDDEN),
        (pod(), pod(args=["--requirepass", "x"]), "args", HIDDEN),
        (pod(), pod(args=["mysql", "-px"]), "args", HIDDEN),
        (pod(), variable("URL", "https://hooks.slack.com/services/x"), "env[URL].value", HIDDEN),
        (pod(), variable("WEBHOOK_URL", "https://a.example/x"), "env[WEBHOOK_URL].value", HIDDEN),
    ],
)
def test_container_fields(old, new, path, expected):
    assert compare("pods", old, new) == {f"spec.containers[token-service].{path}": expected}


def test_a_new_order_is_a_change():
    first, second = {"name": "A", "value": "1"}, {"name": "TOKEN", "value": "2"}
    assert [*compare("pods", pod(env=[first, second]), pod(env=[second, first]))] == [
        "spec.containers[token-service].env"
    ]


def test_status_and_system_fields_are_left_out():
    metadata = {"generation": 2, "annotations": {LAST_APPLIED: "{}"}}
    assert not compare(
        "pods", pod(), {**pod(), "metadata": metadata, "status": {"phase": "Failed"}}
    )


def test_only_the_labels_of_a_secret_are_shown():
    metadata = {"labels": {"app": "web"}, "annotations": {"copy": "x", LAST_APPLIED: "x"}}
    new = {"metadata": metadata, "data": {"name": "eA=="}, "stringData": {"image": "x"}}
    assert compare("secrets", {}, new) == {
        "metadata.labels.app": ("", "web"),
        "metadata.annotations.copy": HIDDEN,
        "data.name": HIDDEN,
        "stringData.image": HIDDEN,
    }


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("a" * 300 + "1", "a" * 300 + "2", ("…" + "a" * 20 + "1", "…" + "a" * 20 + "2")),
        ("", "a" * 300, ("", "a" * 200 + "…")),
        ("a", "a" * 9000, ("a", "(9000 characters)")),
        ("BEGIN PRIVATE KEY" + "a" * 300 + "1", "BEGIN PRIVATE KEY" + "a" * 300 + "2", HIDDEN),
    ],
    ids=["late difference", "long", "very long", "credential before the excerpt"],
)
def test_long_values(old, new, expected):
    fields = compare("configmaps", {"data": {"file": old}}, {"data": {"file": new}})
    assert fields == {"data.file": expected}
