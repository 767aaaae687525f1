"""`deploy --host` chooses the service and the port of a file that names no hosts."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.podsecurity.levels import BASELINE, PodSecurityLevel
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.applications.compose import loader
from holdfast.applications.compose.description import DescribeOptions, describe_project
from holdfast.applications.compose.reading import HostFlags
from holdfast.applications.model.published_ports import text_of
from tests.support.releases import OneFile

UNRESTRICTED, CONFINED = NamespacePolicy(), NamespacePolicy(PodSecurityLevel(BASELINE))


def described(services, previous=None, policy=UNRESTRICTED, **flags):
    """`services` has the ports of each, or all its keys."""
    models = {
        name: {"image": name} | (each if isinstance(each, dict) else {"ports": each})
        for name, each in services.items()
    }
    files = OneFile(models)
    project = loader.load(loader.LoadOptions("/shop", {}, ["compose.yaml"]), files, print)
    options = DescribeOptions(
        previous=previous, host_flags=HostFlags(**flags), namespace="team", policy=policy
    )
    return describe_project(project, files, options)[0].spec


def mode(http):
    """Return "u" for unopened HTTPS or "s" for encrypted requests, and the port for challenges."""
    letter = "u" if http.passthrough else "s" * (0 < http.port == http.httpsPort)
    return letter + f"+{http.challengePort}" * bool(http.challengePort)


def summary(spec):
    served = [
        f"{','.join(each.http.hosts)}>{each.name}:{each.http.port}{mode(each.http)}"
        for each in spec.services
        if each.HasField("http")
    ]
    return " ".join([*served, *(text_of(p) for s in spec.services for p in s.ports if p.hostPort)])


LOCAL = "127.0.0.1:"
BOTH = ["80:80", "443:443"]
CHOICES = [
    ({"a": ["8081:2283"], "db": ["5432:5432"]}, {}, "h>a:2283 5432:5432"),
    ({"a": ["3000:3000", "222:22"]}, {}, "h>a:3000 222:22"),
    ({"a": ["8065:8065", "9:9", "9:9/udp"]}, {}, "h>a:8065 9:9 9:9/udp"),
    ({"a": ["9:9", "8:8080"]}, {}, "h>a:8080 9:9"),
    ({"a": {"ports": ["9:9", "8:8080"], "environment": {"PORT": "9"}}}, {}, "h>a:9 8:8080"),
    ({"a": ["2283:2283"], "web": [f"{LOCAL}8:8080"]}, {}, f"h>a:2283 {LOCAL}8:8080"),
    ({"a": [f"{LOCAL}8000:80"]}, {}, "h>a:80"),
    ({"web": [f"{LOCAL}3:3"], "b": [f"{LOCAL}4:4"]}, {}, f"h>web:3 {LOCAL}4:4"),
    ({"a": {"expose": ["81"], "depends_on": ["b"]}, "b": {}}, {}, "h>a:81"),
    ({"a": {"depends_on": ["b"]}, "b": {}}, {}, "h>a:0"),
    (
        {
            "a": {"ports": [f"{LOCAL}3:3000"], "depends_on": ["db"]},
            "jobs": {"image": "a"},
            "db": {},
        },
        {},
        "h>a:3000",
    ),
    (
        {"a": {"ports": ["3:3"], "depends_on": ["s3"]}, "s3": ["9:9"], "jobs": {}},
        {},
        "h>a:3 9:9",
    ),
    (
        {"shop-web": ["3:3000"], "api": {"ports": ["4:4"], "depends_on": ["shop-web"]}, "jobs": {}},
        {},
        "h>shop-web:3000 4:4",
    ),
    ({"proxy": ["80:8080"], "web": ["3:3"]}, {}, "h>proxy:8080 3:3"),
    ({"proxy": ["80:80", "443:443", "443:443/udp"]}, {}, "h>proxy:443s+80"),
    ({"proxy": ["80:8080", "443:8443"]}, {"issuer": "cluster-ca"}, "h>proxy:8443s+8080"),
    ({"proxy": BOTH}, {"passthrough": True}, "h>proxy:443u+80"),
    ({"proxy": ["443:443"]}, {"passthrough": True}, "h>proxy:443u"),
    ({"proxy": ["9:9"]}, {"passthrough": True}, "h>proxy:9u"),
    ({"proxy": {}}, {"service": "proxy", "port": 443}, "h>proxy:443s+80"),
    ({"a": [{"target": 8443, "published": "443", "app_protocol": "http"}]}, {}, "h>a:8443"),
    ({"proxy": ["80:80", "443:443"]}, {"port": 80}, "h>proxy:80"),
    ({"a": ["80:80", "81:81"]}, {"port": 81}, "h>a:81 80:80"),
    ({"a": ["1:1"], "b": ["2:2"]}, {"service": "b"}, "h>b:2 1:1"),
    ({"a": ["1:1"], "b": ["2:2"]}, {"port": 2}, "h>b:2 1:1"),
]


@pytest.mark.parametrize(("services", "flags", "expected"), CHOICES)
def test_the_choice_lasts(services, flags, expected):
    spec = described(services, hosts=["h"], **flags)
    assert summary(spec) == expected
    assert described(services, spec) == spec


@pytest.mark.parametrize(
    ("services", "flags", "message"),
    [
        ({"a": ["1:1"], "b": ["2:2"]}, {}, "add --service a --port 1, or --service b --port 2$"),
        ({"a": ["1:1"], "b": ["2:8000"]}, {}, "add --service b --port 8000, or --service a "),
        ({"a": {}, "tool": [f"{LOCAL}8080:8080"]}, {}, "add --service tool --port 8080"),
        ({"a": {"image": "t"}, "t": [f"{LOCAL}5555:5555"]}, {}, "add --service t --port 5555"),
        ({"web": {"image": "t"}, "t": [f"{LOCAL}80:80"]}, {}, "add --service t --port 80"),
        ({"a": ["1:1", "2:2"]}, {}, "add --port with one of 1, 2"),
        ({"a": ["9443:9443", "8000:8000"]}, {}, "add --port with one of 9443, 8000"),
        ({"db": ["5432:5432"]}, {}, "no service shows a web port"),
        ({"a": ["1:1"]}, {"service": "b"}, 'there is no service "b", only a'),
        ({"a": ["443:443"]}, {"issuer": "none", "passthrough": True}, "has its own certificate"),
        ({"a": {"x-holdfast": {"hosts": ["f"]}}}, {}, "the file has the hosts"),
        ({"a": ["1:1"]}, {"hosts": [], "port": 1}, "--host: it is needed once"),
    ],
)
def test_a_doubt_is_refused(services, flags, message):
    with pytest.raises(ApiError, match=message):
        described(services, **{"hosts": ["h"]} | flags)


@pytest.mark.parametrize(
    ("first", "services", "flags", "expected"),
    [
        ({}, {"a": ["1:2"]}, {}, "h>a:2"),
        ({}, {"a": ["1:1", "8:80"]}, {}, "h>a:1 8:80"),
        ({"port": 7}, {"a": ["1:1"]}, {}, "h>a:7 1:1"),
        ({}, {"a": ["1:1"]}, {"hosts": ["i"]}, "i>a:1"),
        ({}, {"a": ["1:1"]}, {"hosts": ["none"]}, "1:1"),
        ({}, {"a": {"ports": ["1:1"], "x-holdfast": {"hosts": ["f"]}}}, {}, "f>a:1"),
        ({}, {"a": ["1:1"], "b": ["2:2"]}, {"hosts": ["i"], "service": "b"}, "h>a:1 i>b:2"),
        ({}, {"a": ["1:1"], "b": ["2:2"]}, {"hosts": ["h"], "service": "b"}, "h>b:2 1:1"),
        ({"hosts": []}, {"a": ["1:1"]}, {"hosts": ["h"]}, "h>a:1 1:1"),
    ],
)
def test_a_later_deploy(first, services, flags, expected):
    previous = described({"a": ["1:1"]}, **{"hosts": ["h"]} | first)
    assert summary(described(services, previous, **flags)) == expected


@pytest.mark.parametrize(
    ("settings", "expected"),
    [({}, "h>a:443s+80"), ({"port": 80}, "h>a:80"), ({"passthrough": True}, "h>a:443u+80")],
)
def test_hosts_in_the_file_are_served_like_those_of_flags(settings, expected):
    services = {"a": {"ports": BOTH, "x-holdfast": {"hosts": ["h"]} | settings}}
    spec = described(services, policy=CONFINED)
    assert summary(spec) == expected
    assert described(services, spec, CONFINED) == spec


def as_in_version_0_5(spec):
    for service in spec.services:
        service.http.ClearField("httpsPort")
        service.http.ClearField("challengePort")
    return spec


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ({}, "h>a:443u+80"),
        ({"hosts": ["h"]}, "h>a:443u+80"),
        ({"passthrough": False}, "h>a:443s+80"),
        ({"port": 80}, "h>a:80"),
    ],
)
def test_passthrough_stays_until_it_is_ended(flags, expected):
    previous = as_in_version_0_5(described({"a": BOTH}, hosts=["h"], passthrough=True))
    spec = described({"a": BOTH}, previous, **flags)
    assert summary(spec) == expected
    assert described({"a": BOTH}, spec) == spec


@pytest.mark.parametrize(("ports", "port"), [(BOTH, 80), (["9:8443"], 8443)])
def test_a_port_that_got_plain_http_goes_on_getting_it(ports, port):
    services = {"a": {"ports": ports, "x-holdfast": {"hosts": ["h"]}}}
    previous = as_in_version_0_5(described(services))
    previous.services[0].http.port = port
    if ports == BOTH:
        previous.services[0].ports.add(port=443, hostPort=443, protocol="TCP")
    assert described(services, previous) == previous


def test_a_team_learns_what_the_ports_need_that_it_does_not_choose():
    services = {"a": ["1:1", "2:2"], "db": ["5432:5432"]}
    with pytest.raises(ApiError, match=r"1, 2\. .*`holdfast port grant 2 -n team`") as refusal:
        described(services, policy=CONFINED, hosts=["h"])
    assert "grant 5432 -n" in refusal.value.message
    assert "A web port" not in refusal.value.message


def test_the_web_port_stays_published_only_while_it_is_granted():
    granted = CONFINED._replace(granted_ports=frozenset({("TCP", 1)}))
    spec = described({"a": ["1:1"]}, policy=granted)
    spec = described({"a": ["1:1"]}, spec, granted, hosts=["h"])
    assert summary(spec) == "h>a:1 1:1"
    assert summary(described({"a": ["1:1"]}, spec, CONFINED)) == "h>a:1"
