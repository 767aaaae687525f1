"""What `x-holdfast` becomes, and which of its mistakes are reported."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.compose import conversion, loader, steps
from holdfast.api.features.compose.context import ConvertOptions
from holdfast.api.features.releases import objects
from holdfast.api.objects.rollouts import PROGRESS_DEADLINE
from tests.features.releases.applications import OneFile

HOSTS = {"hosts": "a.test"}


def load(services):
    files = OneFile(services)
    return loader.load(loader.LoadOptions("/shop", {}, ["compose.yaml"]), files, print), files


def convert(settings, **keys):
    project, files = load({"web": {"image": "web", "x-holdfast": settings, **keys}})
    options = ConvertOptions("shop", rolls_back=True, secret_variables={"web"})
    return conversion.convert(project, ["web"], options, files).objects


@pytest.mark.parametrize(
    ("settings", "keys", "message"),
    [
        ({"host": "a"}, {}, 'x-holdfast.host: x-holdfast has no such key; did you mean "hosts"'),
        ({"hosts": ["A b"]}, {}, r'hosts\[0\]: "A b" is not a lowercase DNS name'),
        ({"schedule": "daily"}, {}, "schedule: expected exactly 5 fields"),
        ({"schedule": "@daily", "time_zone": "Mars"}, {}, "time_zone: unknown time zone"),
        ({"port": 80}, {}, "port: it needs hosts"),
        (HOSTS | {"health_path": "up"}, {}, 'health_path: must start with "/"'),
        (HOSTS | {"schedule": "@daily"}, {}, "hosts: a service with a schedule serves no requests"),
        (HOSTS | {"redirects": "a.test"}, {}, "a.test is named twice"),
        (HOSTS, {"expose": [1, 2]}, "port: it must name one of the ports 1, 2"),
        (HOSTS, {"deploy": {"mode": "replicated-job"}}, "hosts: the service runs to completion"),
    ],
)
def test_a_mistake_names_its_key(settings, keys, message):
    with pytest.raises(ApiError, match=message):
        convert(settings, **keys)


@pytest.mark.parametrize(
    ("settings", "order", "strategy"),
    [
        (HOSTS, "", "RollingUpdate"),
        (HOSTS, "stop-first", "Recreate"),
        ({}, "", "Recreate"),
        ({}, "start-first", "RollingUpdate"),
    ],
)
def test_only_a_web_service_shares_its_volume_by_default(settings, order, strategy):
    deploy = {"update_config": {"order": order}} if order else {}
    converted = convert(settings, volumes=["data:/data"], deploy=deploy)
    assert converted["Deployment", "web"]["spec"]["strategy"]["type"] == strategy


def test_a_health_check_allows_a_long_start():
    check = {"test": "true", "start_period": "10m", "interval": "10s", "retries": 6}
    deployment = convert(HOSTS, healthcheck=check)["Deployment", "web"]
    assert objects.annotations_of(deployment)[PROGRESS_DEADLINE] == "11m"


def test_a_route_of_traefik_waits_for_the_port():
    labels = {"traefik.http.routers.a.rule": "Host(`a.test`)"}
    deployment = convert({}, labels=labels, expose=[8000])["Deployment", "web"]
    assert objects.containers_of(deployment)[0]["readinessProbe"]["tcpSocket"] == {"port": 8000}


def test_no_new_code_starts_before_the_release_command():
    project, _ = load(
        {
            "web": {
                "build": ".",
                "depends_on": ["db", "worker"],
                "x-holdfast": {"release": "migrate"},
            },
            "worker": {"build": "."},
            "frontend": {"build": "frontend"},
            "proxy": {"image": "nginx", "depends_on": ["web"]},
            "db": {"build": "db"},
            "cache": {"image": "redis"},
        }
    )
    assert steps.backing_services(project, project.select(())) == {"db", "cache"}
