"""What `x-holdfast` becomes, and which of its mistakes are reported."""

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.ingress.annotations import parse_options
from holdfast.api.objects.rollouts import PROGRESS_DEADLINE
from tests.applications.compose import compiling

HOSTS = {"hosts": "a.test"}


@pytest.fixture
def convert(tmp_path):
    def convert(settings, others=None, **keys):
        compiling.write(tmp_path, {"web": {"x-holdfast": settings, **keys}, **(others or {})})
        return compiling.project(tmp_path, rolls_back=True).objects

    return convert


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
def test_a_mistake_names_its_key(convert, settings, keys, message):
    with pytest.raises(ApiError, match=message):
        convert(settings, **keys)


@pytest.mark.parametrize(
    ("service", "sections", "key"),
    [
        ({}, {"x-holdfast": HOSTS}, "x-holdfast.hosts"),
        ({"x-holdfast": HOSTS}, {"x-holdfast": {"release": "migrate"}}, "x-holdfast.release"),
        ({}, {"x-holdfast": {"host": "a.test"}}, "x-holdfast.host"),
        ({"deploy": {"x-holdfast": HOSTS}}, {}, "services.web.deploy.x-holdfast"),
        ({"x-holdfst": HOSTS}, {}, "services.web.x-holdfst"),
    ],
)
def test_a_misplaced_setting_is_refused(tmp_path, service, sections, key):
    with pytest.raises(ApiError, match=rf"yaml: {key}: .* services\.NAME\.x-holdfast"):
        compiling.project(compiling.write(tmp_path, {"web": service}, **sections))


def test_the_top_of_the_file_may_have_anchors(tmp_path):
    sections = {"x-holdfast": {"issuer": "none", "common": {}}, "x-holdfast-web": HOSTS}
    service = {"x-holdfast": HOSTS | {"issuer": "none"}, "x-other": 1}
    assert not compiling.project(compiling.write(tmp_path, {"web": service}, **sections)).warnings


WRITER = {"volumes": ["data:/data"]}


@pytest.mark.parametrize(
    ("settings", "keys", "other", "strategy"),
    [
        (HOSTS, {}, {}, "Recreate"),
        (HOSTS, {"order": "start-first"}, {}, "RollingUpdate"),
        (HOSTS, {"scale": 2}, {}, "RollingUpdate"),
        (HOSTS, {"scale": 2, "order": "stop-first"}, {}, "Recreate"),
        (HOSTS, {"volumes": ["data:/data:ro"]}, WRITER, "RollingUpdate"),
        (HOSTS, {}, WRITER, "RollingUpdate"),
        (HOSTS, {}, WRITER | {"image": "backup"}, "Recreate"),
        (HOSTS, {"volumes": ["data:/data", "/own"]}, WRITER, "Recreate"),
        (HOSTS, {}, {"volumes": ["data:/data:ro"]}, "Recreate"),
        (HOSTS, {}, WRITER | {"scale": 0}, "Recreate"),
        (HOSTS, {}, WRITER | {"x-holdfast": {"schedule": "@daily"}}, "Recreate"),
        (HOSTS, {}, WRITER | {"deploy": {"mode": "replicated-job"}}, "Recreate"),
        (HOSTS, {}, WRITER | {"network_mode": "service:web"}, "Recreate"),
        ({}, {}, {}, "Recreate"),
        ({}, {}, WRITER, "Recreate"),
        ({}, {"order": "start-first"}, {}, "RollingUpdate"),
    ],
)
def test_old_and_new_pods_share_only_a_volume_with_several_writers(
    convert, settings, keys, other, strategy
):
    keys = WRITER | keys
    deploy = (
        {"update_config": {"order": keys.pop("order"), "parallelism": 0}} if "order" in keys else {}
    )
    converted = convert(settings, {"other": {"image": "web"} | other}, deploy=deploy, **keys)
    assert converted["Deployment", "web"]["spec"]["strategy"]["type"] == strategy


def test_a_redirect_keeps_the_method(convert):
    ingress = convert(HOSTS | {"redirects": "b.test"})["Ingress", "web-redirects"]
    options = parse_options(codec.decode_object(ingress)[1])
    assert not options.problems and options.rule.redirect.status == 308


def test_a_health_check_allows_a_long_start(convert):
    check = {"test": "true", "start_period": "10m", "interval": "10s", "retries": 6}
    deployment = convert(HOSTS, healthcheck=check)["Deployment", "web"]
    assert deployment["metadata"]["annotations"][PROGRESS_DEADLINE] == "11m"


def test_a_route_of_traefik_waits_for_the_port(convert):
    labels = {"traefik.http.routers.a.rule": "Host(`a.test`)"}
    deployment = convert({}, labels=labels, expose=[8000])["Deployment", "web"]
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    assert container["readinessProbe"]["tcpSocket"] == {"port": 8000}
