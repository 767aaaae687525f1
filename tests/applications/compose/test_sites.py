"""What a site's flags, Procfile and env file become."""

import base64
import json

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.api.objects.rollouts import PROGRESS_DEADLINE
from holdfast.applications.compose import env_files, procfiles
from holdfast.applications.compose.description import SiteFlags, describe_site
from holdfast.applications.model import descriptions
from tests.applications.compose import compiling


def deploy(previous=None, facts=None, image="web:1", **flags):
    flags = SiteFlags("web", image, namespace="shop", **flags)
    description, warnings = describe_site(flags, previous and previous.description)
    site = compiling.compiled(description, rolls_back=True, **facts or {})
    return site._replace(warnings=warnings + site.warnings)


def hosts(site):
    return [rule["host"] for rule in site.objects["Ingress", "web"]["spec"]["rules"]]


@pytest.fixture
def site():
    return deploy(host="shop.test")


def test_omitted_flags_keep_their_values():
    flags = {"issuer": "none", "port": 81, "health_path": "/up", "replicas": 2}
    flags |= {"variables": {"A": b"$x"}, "volumes": ["/a"], "redirects": ["b.test"]}
    first = deploy(host="a.test", processes=procfiles.parse("w: x"), architecture="arm64", **flags)
    assert deploy(first).objects == first.objects
    assert "nodeSelector" not in deploy(first, image="web:2").template()["spec"]


def test_a_site_with_a_volume_stops_first_until_it_is_told_otherwise():
    def strategy(site):
        return site.objects["Deployment", "web"]["spec"]["strategy"]["type"]

    first = deploy(host="a.test", volumes=["/a"])
    overlapping = deploy(first, update_order="start-first")
    sites = first, overlapping, deploy(overlapping), deploy(overlapping, update_order="stop-first")
    assert [*map(strategy, sites)] == ["Recreate", "RollingUpdate", "RollingUpdate", "Recreate"]


def test_a_new_site_needs_a_host():
    with pytest.raises(ApiError, match="needs --host"):
        deploy()


def test_a_new_host_replaces_one_but_joins_several(site):
    assert hosts(deploy(site, host="new.test")) == ["new.test"]
    two = deploy(site, host="shop.test", more_hosts=["b.test"])
    three = deploy(two, host="c.test")
    assert hosts(three) == ["shop.test", "b.test", "c.test"]
    assert three.template() == site.template()
    assert site.template()["metadata"]["annotations"][FIRST_REQUEST].endswith("shop.test:8080/")
    assert not two.warnings and "app host remove HOST -a web -n shop" in three.warnings[0]


def test_a_procfile_adds_workers_and_a_release_command(site):
    text = "# Heroku\nweb: gunicorn -b :$PORT app\r\nrelease: a && b\nQueue_1: work\n"
    site = deploy(site, processes=procfiles.parse(text), volumes=["/app/media"])
    assert descriptions.commands_of(site.description, "web")[-1] == ["/bin/sh", "-c", "a && b"]
    assert site.container()["args"] == ["gunicorn", "-b", ":$(PORT)", "app"]
    writers = descriptions.volume_writers(site.description.spec)
    assert writers == {"web-app-media": [("web", 1), ("web-queue-1", 0)]}
    assert site.objects["Deployment", "web"]["spec"]["strategy"] == {"type": "Recreate"}
    assert deploy(site, image="web:2").container("web-queue-1")["image"] == "web:2"
    without = deploy(site, processes={})
    assert ("Deployment", "web-queue-1") not in without.objects
    assert "args" not in without.container()


def test_a_new_process_type_has_no_pods_until_it_is_scaled(site):
    processes = procfiles.parse("web: serve\nseed: fill")
    site = deploy(site, processes=processes)
    (warning,) = site.warnings
    assert "holdfast app scale seed=1 -a web -n shop" in warning
    assert site.objects["Deployment", "web-seed"]["spec"]["replicas"] == 0
    assert not deploy(site, image="web:2", processes=processes).warnings


def test_redirects_follow_the_host_and_the_issuer(site):
    site = deploy(deploy(site, redirects=["www.shop.test"]), host="new.test", issuer="none")
    redirects = site.objects["Ingress", "web-redirects"]
    assert "http://new.test$request_uri" in redirects["metadata"]["annotations"].values()
    assert "tls" not in redirects["spec"]


@pytest.mark.parametrize(("start_s", "deadline"), [(0, "5m"), (1, "5m"), (1200, "20m")])
def test_the_time_for_a_start_stays(site, start_s, deadline):
    site.description.spec.services[0].update.startSeconds = start_s
    web = deploy(site).objects["Deployment", "web"]
    assert web["metadata"]["annotations"][PROGRESS_DEADLINE] == deadline
    assert web["spec"].get("progressDeadlineSeconds") == (1200 if start_s > 600 else None)


def test_a_volume_spans_nodes_only_on_request():
    flags = {"replicas": 2, "volumes": ["/db", "/media"], "shared_volumes": ["/media"]}
    objects = deploy(facts={"has_pool": True}, host="a.test", **flags).objects
    modes = {name: tree["spec"].get("accessModes") for (_, name), tree in objects.items()}
    assert (modes["web-db"], modes["web-media"]) == (["ReadWriteOnce"], ["ReadWriteMany"])


@pytest.mark.parametrize(
    ("flags", "exposed", "live", "port", "warning"),
    [
        ({}, 3000, None, 3000, ""),
        ({}, 0, None, 8080, "nothing names the port"),
        ({}, 3000, 8080, 8080, "the image exposes port 3000, but the site uses 8080"),
        ({"port": 82}, 3000, 8080, 82, ""),
        ({"variables": {"PORT": b"81"}}, 0, None, 81, ""),
    ],
)
def test_the_port_of_a_site(flags, exposed, live, port, warning):
    description = deploy(host="a.test", is_built=True, **flags).description
    description.spec.services[0].resolvedImage.httpPort = exposed
    site = compiling.compiled(description, ports={"web": live})
    assert site.container()["ports"][0]["containerPort"] == port
    assert ("env" in site.container()) == ("variables" not in flags)
    assert [text[: len(warning)] for text in site.warnings] == [*filter(None, [warning])]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("web gunicorn", "line 1: expected NAME: COMMAND"),
        ("a: x\nA: y", "line 2: a is defined twice"),
    ],
)
def test_a_wrong_procfile(text, message):
    with pytest.raises(ApiError, match=message):
        procfiles.parse(text)


def test_an_env_file_is_read_as_compose_reads_it_but_stored_quotes_stay():
    warnings = []
    text = 'export A="one\ntwo" # note\nKEY="abc"\nNEW="abc"\nOPEN="abc\nB=pa$sword\n'
    stored = {"KEY": b'"abc"', "OPEN": b'"abc'}
    values = env_files.parse(text, {}, stored | {"B": b"pa"}, warnings.append)
    assert values == {"A": b"one\ntwo", "NEW": b"abc", "B": b"pa", **stored}
    assert [text.split()[0] for text in warnings] == ["KEY", "OPEN", "the"]
    assert not any("abc" in text or "sword" in text for text in warnings)


@pytest.mark.parametrize("text", ['A="hidden', "hidden value", "A=${hidden value}"])
def test_no_error_quotes_a_value(text):
    with pytest.raises(ApiError, match="line 1") as error:
        env_files.parse(text, {}, {}, print)
    assert "hidden" not in error.value.message


@pytest.mark.parametrize("value", [b"", b"a b", b"'\"\\n$x${y}\n\t\x1b#", "é".encode()])
def test_printed_variables_can_be_read_again(value):
    assert env_files.parse(env_files.format_line("A", value), {}, {}, print) == {"A": value}


def test_all_processes_read_the_variables_from_one_secret(site):
    site = deploy(site, variables={"TOKEN": b"hidden$x"}, processes={"worker": ["work"]})
    encoded = base64.b64encode(b"hidden$x").decode()
    having = [key for key, tree in site.objects.items() if encoded in json.dumps(tree)]
    assert having == [("Secret", "web-env")]
    assert site.container("web-worker")["envFrom"] == site.container()["envFrom"]
    assert b"hidden" not in site.description.spec.SerializeToString()


def test_a_backup_before_the_release_command_stays_until_it_is_turned_off(site):
    def is_backed_up(deployed):
        return deployed.description.spec.services[0].backup

    with pytest.raises(ApiError, match="--backup needs a line release in the Procfile"):
        deploy(site, backup=True)
    site = deploy(site, processes={"release": ["migrate"]})
    assert not is_backed_up(site)
    site = deploy(deploy(site, backup=True))
    assert is_backed_up(site)
    assert not is_backed_up(deploy(deploy(site, backup=False)))
    assert not is_backed_up(deploy(site, processes={}))
