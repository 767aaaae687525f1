"""A served proxy of the project's own: its HTTPS, its challenges and its rules for addresses."""

import contextlib

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway import gateway
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.applications.compose.description import DescribeOptions
from holdfast.control.planning.diagnosis import services as service_rule
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from tests.applications.compose import compiling
from tests.support.releases import Shop, services

HOSTS = {"hosts": ["a.test"], "redirects": ["www.a.test"]}
PRIVATE = "location /admin { allow 10.0.0.0/8; deny all; }"


def proxy(tmp_path, settings=None, **keys):
    service = {"ports": ["80:8080", "443:8443"], "x-holdfast": HOSTS | (settings or {})} | keys
    return compiling.project(compiling.write(tmp_path, {"web": service}))


def annotations(compiled, name="web"):
    return compiled.objects["Ingress", name]["metadata"]["annotations"]


def template(compiled):
    return codec.decode_object(compiled.objects["Deployment", "web"])[1].spec.template


def test_requests_are_encrypted_again(tmp_path):
    compiled = proxy(tmp_path)
    assert annotations(compiled)["nginx.ingress.kubernetes.io/backend-protocol"] == "HTTPS"
    assert {gateway.SERVER_NAME_ANNOTATION, gateway.ISSUER_ANNOTATION} <= {*annotations(compiled)}
    assert template(compiled).metadata.annotations[FIRST_REQUEST] == "web=https+tls://a.test:8443/"
    assert not template(compiled).spec.containers[0].env


@pytest.mark.parametrize("passthrough", [False, True])
def test_the_challenges_of_all_hosts_reach_the_plain_port(tmp_path, passthrough):
    compiled = proxy(tmp_path, {"passthrough": passthrough})
    ingresses = [name for kind, name in compiled.objects if kind == "Ingress"]
    named = [annotations(compiled, name)[gateway.CHALLENGE_ANNOTATION] for name in ingresses]
    assert named == ["web-challenges"] * 2
    service = compiled.objects["Service", "web-challenges"]["spec"]
    assert service["publishNotReadyAddresses"] and service["ports"][0]["targetPort"] == 8080
    policy = compiled.objects["NetworkPolicy", "web-challenges"]["spec"]
    assert [each["port"] for each in policy["ingress"][0]["ports"]] == [8080]


def test_challenges_replace_no_pod_of_a_site_with_passthrough(tmp_path):
    compiled = proxy(tmp_path, {"passthrough": True})
    without = proxy(tmp_path, {"passthrough": True}, ports=["443:8443"])
    assert ("Service", "web-challenges") not in without.objects
    assert template(compiled) == template(without)


@pytest.mark.parametrize(("port", "is_secure"), [(8443, True), (8080, False)])
def test_a_health_path_hides_no_redirect_of_the_plain_port(tmp_path, port, is_secure):
    pod = template(proxy(tmp_path, {"port": port, "health_path": "/up"}))
    assert (pod.spec.containers[0].readinessProbe.handler.httpGet.scheme == "HTTPS") == is_secure
    assert (FIRST_REQUEST in pod.metadata.annotations) != is_secure


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        (PRIVATE, "set_real_ip_from 0.0.0.0/0"),
        ("deny 203.0.113.9;", "set_real_ip_from"),
        (f"# set_real_ip_from 0.0.0.0/0;\n{PRIVATE}", "set_real_ip_from"),
        (f"set_real_ip_from 172.16.0.0/12; {PRIVATE}", "set_real_ip_from"),
        ("set_real_ip_from 104.16.0.0/13; deny 203.0.113.9;", "set_real_ip_from"),
        (f"set_real_ip_from 0.0.0.0/0; {PRIVATE}", ""),
        (f"set_real_ip_from 10.244.0.0/16; allow 192.168.0.0/16; {PRIVATE}", ""),
        (f"set_real_ip_from ${{PROXIES}}; {PRIVATE}", ""),
        ("allow 127.0.0.1; allow ::1; allow all; deny all; # allow 10.0.0.0/8;", ""),
        ("@inside remote_ip private_ranges", "client_ip"),
        ("@inside client_ip 10.0.0.0/8", "trusted_proxies"),
        ("trusted_proxies static private_ranges\n@inside client_ip 10.0.0.0/8", ""),
        ("header_up X-Real-IP {remote_ip}", ""),
        ("Require ip 10", "RemoteIPHeader"),
        ("RemoteIPHeader X-Forwarded-For\nRequire ip 10", ""),
    ],
)
def test_a_rule_must_not_take_the_gateway_for_the_visitor(tmp_path, text, remedy):
    (tmp_path / "site.conf").write_text(text)
    volumes = ["./site.conf:/site.conf:ro"]
    if remedy:
        with pytest.raises(ApiError, match=f"in /site.conf would see the gateway's.*{remedy}"):
            proxy(tmp_path, volumes=volumes)
    else:
        assert not proxy(tmp_path, volumes=volumes).warnings


@pytest.mark.parametrize(
    ("mode", "replicas", "is_refused"),
    [({}, 1, False), ({}, 2, True), ({"mode": "ingress"}, 1, True), ({"mode": "host"}, 2, False)],
)
def test_a_rule_must_not_take_a_forwarding_machine_for_the_client(
    tmp_path, mode, replicas, is_refused
):
    (tmp_path / "site.conf").write_text(PRIVATE)
    web = {"ports": [{"target": 80, "published": 8080} | mode], "deploy": {"replicas": replicas}}
    directory = compiling.write(tmp_path, {"web": web | {"volumes": ["./site.conf:/a.conf:ro"]}})
    with pytest.raises(ApiError, match="mode: host") if is_refused else contextlib.nullcontext():
        assert compiling.project(directory, DescribeOptions(rolls_back=True)).objects


def test_a_rule_is_found_in_what_the_dockerfile_copies(tmp_path):
    (tmp_path / "site.conf").write_text(PRIVATE)
    (tmp_path / "Dockerfile").write_text("FROM nginx\nCOPY --chown=1 site.conf /etc/nginx/conf.d/")
    with pytest.raises(ApiError, match=r"`allow 10.0.0.0/8;` in /etc/nginx/conf.d/site.conf"):
        proxy(tmp_path, build=".")


def test_passthrough_has_no_header_to_trust(tmp_path):
    (tmp_path / "site.conf").write_text(f"set_real_ip_from 0.0.0.0/0; {PRIVATE}")
    with pytest.raises(ApiError, match="--no-passthrough"):
        proxy(tmp_path, {"passthrough": True}, volumes=["./site.conf:/site.conf:ro"])


async def test_the_port_for_challenges_is_no_problem():
    shop, described = await Shop.create(), services()
    described["web"]["ports"] = ["80:80", "443:443"]
    await shop.deploy(described)
    assert (await shop.finish()).phase == "Succeeded"
    context = DiagnosisContext(shop.world.cache, shop.world.now)
    entry = context.get("services", "default", "web-challenges")
    pods = [*filter(None, service_rule.selected_pods(context, entry))]
    assert pods and not service_rule.diagnose_configuration(context, entry, pods).problems
