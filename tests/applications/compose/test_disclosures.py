"""The places of a spec that keep no template get no secret, and labels get no stored value."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.compose import loader
from holdfast.applications.compose.description import DescribeOptions, describe_project
from holdfast.applications.compose.known_values import KnownValues
from tests.support.releases import OneFile

STORED = {
    "DATABASE_URL": b"postgres://shop:hunter2@db/shop",
    "HOOK": b"https://chat.test/hunter2",
    "API_TOKEN": b"hunter2",
    "DB_PASSWORD": b"postgres",
    "KEYCLOAK_VERSION": b"26.0.1",
    "TLS_KEY": b"/etc/tls/key.pem",
}


def describe(service, previous=None, stored=STORED, shell=None):
    files = OneFile({"web": {"image": "postgres"} | service})
    options = loader.LoadOptions("/p", shell or {}, ["compose.yaml"], known=KnownValues(stored))
    project = loader.load(options, files, lambda _: None)
    description, warnings = describe_project(project, files, DescribeOptions(previous=previous))
    return description.spec, warnings


@pytest.mark.parametrize("text", ["dump ${DATABASE_URL}", "$HOOK", "redis://:hunter2@cache"])
@pytest.mark.parametrize("key", ["labels", "annotations", "deploy"])
def test_a_label_with_a_stored_value_or_a_password_is_left_out(key, text):
    labels = {"job": text, "team": "shop"}
    spec, (warning,) = describe({key: {"labels": labels} if key == "deploy" else labels})
    assert [*spec.services[0].annotations, *spec.services[0].pod.annotations] == ["team"]
    assert '"job" is ignored' in warning and "hunter2" not in warning


def test_storing_a_value_that_a_label_already_shows_changes_nothing():
    service = {"labels": {"version": "${TAG}"}}
    first, _ = describe(service, stored={}, shell={"TAG": "1"})
    assert describe(service, first, {"TAG": b"1"}) == (first, [])
    assert not describe(service, first, {"TAG": b"2"})[0].services[0].pod.annotations


@pytest.mark.parametrize(
    ("service", "path"),
    [
        ({"image": "app:${API_TOKEN}"}, "image"),
        ({"working_dir": "/srv/${DATABASE_URL}"}, "workingDir"),
        ({"tmpfs": ["/run/${API_TOKEN}"]}, "mounts.path"),
        ({"extra_hosts": ["${API_TOKEN}.test:192.0.2.1"]}, "pod.hostAliases.hostnames"),
        ({"x-holdfast": {"hosts": "a.test", "health_path": "/?t=$API_TOKEN"}}, "http.healthPath"),
        (
            {"labels": {"traefik.http.routers.a.rule": "Host(`a`) && Path(`/${API_TOKEN}`)"}},
            "routes.path",
        ),
    ],
)
def test_a_secret_is_refused_where_it_cannot_be_left_out(service, path):
    with pytest.raises(ApiError, match=rf"services\.web\.{path}: everyone who may") as error:
        describe(service)
    assert "hunter2" not in error.value.message


def test_values_that_only_look_like_secrets_are_accepted():
    service = {
        "image": "postgres:${KEYCLOAK_VERSION}",
        "tmpfs": ["${TLS_KEY}"],
        "labels": {"job": "$DB_PASSWORD $API_TOKEN"},
    }
    assert describe(service)[0].services[0].image == "postgres:26.0.1"
