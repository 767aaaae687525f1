"""An Application gets a field error, or else compiles into objects that the server accepts."""

import copy

import pytest

from holdfast.api import codec, kinds
from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.kinds.table import declaration_of
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.applications.compiler import CompileFacts, compile_application
from holdfast.applications.model import descriptions, names, validation
from holdfast.applications.model.kinds import RELEASES

WEB = {
    "name": "web",
    "image": "web",
    "user": "1:2",
    "command": ["serve", "${A}"],
    "variables": [{"name": "A", "value": "${A}"}, {"name": "B"}],
    "replicas": 1,
    "dependsOn": [{"name": "job", "condition": "Completed", "restart": True}],
    "aliases": ["www"],
    "ports": [{"port": 81, "hostPort": 81, "hostIP": "::1"}, {"port": 82, "nodePort": True}],
    "http": {"hosts": ["a.test"], "redirects": ["b.test"], "port": 80, "healthPath": "/"},
    "routes": [
        {"name": "r", "host": "c.test", "path": "/a", "port": 80, "issuer": "i", "usersKey": "f"}
    ],
    "mounts": [
        {"path": "/a", "volume": "data", "subPath": "a"},
        {"path": "/b", "files": [{"path": "f", "key": "f", "mode": 256}], "secretName": "s"},
        {"path": "/c", "scratch": {"medium": "Memory"}},
        {"path": "/d", "source": {"secret": {"secretName": "own"}}},
        {"path": "/e", "volume": "host", "propagation": "HostToContainer"},
    ],
    "update": {"order": "stop-first", "monitorSeconds": 5, "startSeconds": 900},
    "healthCheck": {"exec": {"command": ["ping", "$A"]}, "periodSeconds": 1},
    "lifecycle": {"preStop": {"exec": {"command": ["$A"]}}, "stopSignal": "SIGINT"},
    "resources": {"limits": {"cpu": "1"}},
    "build": {"architecture": "arm64"},
    "pod": {"hostname": "h", "nodes": ["n"], "terminationGracePeriodSeconds": 1, "init": True},
}
SPEC = {
    "name": "shop",
    "services": [
        WEB,
        {"name": "job", "image": "job", "mode": "Job", "retries": 1, "networks": ["inner"]},
        {"name": "task", "image": "task", "schedule": "@daily", "timeZone": "UTC", "replicas": 2},
        {"name": "vpn", "image": "vpn"},
        {"name": "guest", "image": "guest", "networkMode": "service:vpn", "workingDir": "/"},
    ],
    "volumes": [
        {"name": "data", "size": "2Gi", "owner": "web"},
        {"name": "host", "hostPath": {"path": "/a"}},
    ],
    "networks": [{"name": "inner", "internal": True, "sharedName": "inner"}],
}
ODD_VALUES = {
    str: ("", "A b", "a" * 300, "../x", "/x//..", "${", "*.a.test", "web", "1", "host", "Job", "é"),
    int: (-1, 0, 2, 70_000, 2**31 - 1),
    bool: (False,),
    list: ([],),
    dict: ({},),
}


def errors_of(tree):
    application = codec.from_json(api.Application, {"metadata": {"name": "shop"}, "spec": tree})[0]
    errors = FieldErrors()
    validation.default_application(application)
    validation.validate_application(application, errors)
    return application.spec, [cause.field for cause in errors]


def places(tree):
    for key in range(len(tree)) if isinstance(tree, list) else tree:
        yield tree, key
        if isinstance(tree[key], list | dict):
            yield from places(tree[key])


def invalid_objects(spec):
    """Return the field errors of a valid spec's objects, or None if the compiler refuses it."""
    values = descriptions.values_from(spec, {"A": b"a", "f": b"f"}, api.ApplicationValues())
    description = descriptions.Description(spec, values, api.ApplicationOverrides())
    compiled = compile_application(description, CompileFacts("default", rolls_back=True))
    if compiled.errors:
        return None
    errors = FieldErrors()
    for (kind, name), message in compiled.objects.items():
        rules = declaration_of(kinds.by_kind(names.API_VERSIONS[kind], kind).resource).rules()
        if kind == "Job":  # The server's strategy generates its selector.
            message.spec.manualSelector = True
            message.spec.selector.matchLabels.update(message.spec.template.metadata.labels)
        rules.default(message)
        rules.validate(message, errors)
        errors.rule(kind, name, rules.name_rule(name))
    return errors


def test_the_example_is_valid():
    spec, errors = errors_of(SPEC)
    assert not errors and invalid_objects(spec) == []


@pytest.mark.parametrize("part", range(4))
def test_a_spec_with_any_odd_value_is_rejected_or_compiles(part):
    tree, failures = copy.deepcopy(SPEC), []
    for parent, key in [*places(tree)][part::4]:
        usual = parent[key]
        for parent[key] in ODD_VALUES[type(usual)]:
            spec, errors = errors_of(tree)
            if not errors and (causes := invalid_objects(spec)):
                failures.append((key, parent[key], causes[0]))
        parent[key] = usual
    assert not failures, "\n".join(map(str, failures))


@pytest.mark.parametrize(
    ("change", "field"),
    [
        ({"image": ""}, "image"),
        ({"command": ["${A"]}, "command[0]"),
        ({"mounts": [{"path": "/a", "volume": "other"}]}, "mounts[0].volume"),
        (
            {"mounts": [{"path": "/a", "source": {"hostPath": {"path": "/"}}}]},
            "mounts[0].source.hostPath",
        ),
        ({"healthCheck": {"exec": {}}}, "healthCheck.exec.command"),
        ({"pod": {"hostname": "A b"}}, "pod.hostname"),
        ({"dependsOn": [{"name": "web"}]}, "dependsOn"),
        ({"networkMode": "service:other"}, "networkMode"),
        ({"http": {"hosts": ["a.test"], "redirects": ["a.test"]}}, "http.redirects[0]"),
        ({"aliases": ["a"] * (validation.ITEMS_MAX + 1)}, "aliases"),
    ],
)
def test_an_error_names_its_field(change, field):
    _, errors = errors_of({"services": [{"name": "web", "image": "web"} | change]})
    assert errors == [f"spec.services[0].{field}"]


def test_a_release_requests_one_thing_and_never_changes():
    rules, errors = declaration_of(RELEASES).rules(), FieldErrors()
    release = api.ApplicationRelease(spec={"application": "shop", "undo": {"target": 1}})
    rules.validate(release, errors)
    assert not errors
    changed = copy.deepcopy(release)
    changed.spec.overrides.variables.add(name="A")
    rules.validate(changed, errors)
    rules.revalidate(release, changed, errors)
    assert [cause.field for cause in errors] == ["spec", "spec"]
