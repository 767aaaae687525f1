"""What a site's flags, Procfile, env file and image become, and how an older site is taken over."""

import base64
import json
from dataclasses import replace

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.compose import env_files, procfiles, serving, sites
from holdfast.api.features.compose.context import ConvertOptions, ServiceBuild
from holdfast.api.features.compose.drafts import DraftOptions
from holdfast.api.features.releases import changes, objects
from holdfast.api.features.releases.records import StepPurpose
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.api.objects.rollouts import PROGRESS_DEADLINE

WEB = "Deployment", "web"


def draft(live, start_s=0.0, **flags):
    omitted = dict.fromkeys(("host", "issuer", "port", "health_path", "replicas", "variables"))
    site = sites.Site(name="web", namespace="shop", **{"image": "web:1", **omitted, **flags})
    return sites.draft(site, ConvertOptions("shop", start_s=start_s), live, DraftOptions())


def released(live, **flags):
    trees = live | {change.key: change.after for change in draft(live, **flags).changes}
    return {key: tree for key, tree in trees.items() if tree is not None}


def container(live, key=WEB):
    return objects.containers_of(live[key])[-1]


@pytest.fixture
def live():
    return released({}, host="shop.test")


@pytest.fixture
def older(live):
    """Return a site with the pod template that `deploy` wrote before it made releases."""
    web = {
        "name": "web",
        "image": "web:1",
        "ports": [{"name": "http", "containerPort": 8000}],
        "envFrom": [{"secretRef": {"name": "web-env", "optional": True}}],
        "readinessProbe": {"tcpSocket": {"port": "http"}, "periodSeconds": 1, "timeoutSeconds": 3},
    }
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [web]}}
    live[WEB]["spec"]["template"] = template
    live[WEB] = objects.normalized(objects.without_bookkeeping(live[WEB]))
    return live


def test_an_older_site_changes_only_with_its_pods(older):
    assert not any(map(changes.is_material, draft(older).changes))
    moved = released(older, host="moved.test", more_hosts=["other.test"])
    assert objects.template_of(moved[WEB]) == objects.template_of(older[WEB])
    for flags in ({"image": "web:2"}, {"variables": {"A": b"1"}}):
        template = objects.template_of(released(moved, **flags)[WEB])
        assert template["metadata"]["annotations"][FIRST_REQUEST] == "web=https://moved.test:8000/"
        assert template["spec"]["containers"][0]["env"] == [{"name": "PORT", "value": "8000"}]
        assert "automountServiceAccountToken" not in template["spec"]


def test_a_procfile_adds_workers_and_a_release_command(live):
    text = "# Heroku\nweb: gunicorn -b :$PORT app\r\nrelease: a && b\nQueue_1: work\n"
    first = draft(live, processes=procfiles.parse(text), volumes=["/app/media"])
    steps = first.plan_steps(
        changes.complete(first.changes, live, None, "web-release-2"), "web-release-2"
    )
    assert [step.purpose for step in steps] == [
        purpose for purpose in StepPurpose if purpose is not StepPurpose.BACKUP
    ]
    assert [change.key for change in steps[0].changes] == [
        ("PersistentVolumeClaim", "web-app-media")
    ]
    assert objects.containers_of(steps[1].changes[-1].after)[-1]["args"] == [
        "/bin/sh",
        "-c",
        "a && b",
    ]

    live = released(live, processes=procfiles.parse(text), volumes=["/app/media"])
    worker = "Deployment", "web-queue-1"
    assert container(live)["args"][-1] == "exec gunicorn -b :$PORT app"
    assert objects.claims_of(live[worker]) == objects.claims_of(live[WEB]) == {"web-app-media"}
    assert [live[key]["spec"]["strategy"]["type"] for key in (WEB, worker)] == [
        "RollingUpdate",
        "Recreate",
    ]
    live[worker]["spec"]["replicas"] = 3
    kept = released(live, image="web:2")
    assert (container(kept, worker)["image"], kept[worker]["spec"]["replicas"]) == ("web:2", 3)
    without = released(kept, image="web:2", processes={})
    assert worker not in without and "args" not in container(without)


def test_a_new_process_type_has_no_pods_until_it_is_scaled(live):
    processes = procfiles.parse("web: serve\nworker: work\nseed: fill")
    command = "holdfast scale deployment/web-seed --replicas=1 -n shop"
    assert sum(command in text for text in draft(live, processes=processes).warnings) == 1
    live = released(live, processes=processes)
    live["Deployment", "web-worker"]["spec"]["replicas"] = 1
    assert not draft(live, image="web:2", processes=processes).warnings
    live = released(live, image="web:2", processes=processes)
    replicas = {name: live[kind, name]["spec"]["replicas"] for kind, name in live if kind == WEB[0]}
    assert replicas == {"web": 1, "web-worker": 1, "web-seed": 0}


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


def test_redirects_follow_the_host_and_the_issuer(live):
    live = released(released(live, redirects=["www.shop.test"]), host="new.test", issuer="none")
    redirects = live["Ingress", "web-redirects"]
    assert "http://new.test$request_uri" in objects.annotations_of(redirects).values()
    assert "tls" not in redirects["spec"]


def test_the_time_for_a_start_only_grows(live):
    def deadline(trees):
        return objects.annotations_of(trees[WEB])[PROGRESS_DEADLINE]

    assert deadline(live) == deadline(released(live, start_s=1.0)) == "5m"
    patient = released(live, start_s=1200.0)
    assert deadline(patient) == deadline(released(patient)) == "20m"
    assert patient[WEB]["spec"]["progressDeadlineSeconds"] == 1200


def test_a_volume_spans_nodes_only_on_request():
    flags = dict.fromkeys(("issuer", "port", "health_path", "variables"))
    flags |= {"replicas": 2, "volumes": ["/db", "/media"], "shared_volumes": ["/media"]}
    site = sites.Site(name="web", namespace="shop", image="web:1", host="a.test", **flags)
    first = sites.draft(site, ConvertOptions("shop", has_pool=True), {}, DraftOptions())
    modes = {each.name: each.after["spec"].get("accessModes") for each in first.changes}
    assert (modes["web-db"], modes["web-media"]) == (["ReadWriteOnce"], ["ReadWriteMany"])


def test_the_port_and_the_volumes_of_a_build():
    build = ServiceBuild("web:1", "", "", 3000, ["/data", "/app/media/x"])
    lost = (
        "the image of web has a VOLUME at /data, whose files are lost with each pod:"
        " give --volume /data"
    )
    with pytest.raises(ApiError, match=f"^{lost}$"):
        draft({}, host="a.test", build=build, volumes=["/app/media"])
    running = released({}, host="a.test", port=3000, volumes=["/app/media"])
    assert draft(running, build=build).warnings == [lost]
    build = replace(build, volumes=["/tmp", "/var/cache/nginx"])
    assert container(released({}, host="a.test", build=build))["env"][0]["value"] == "3000"
    own = container(released({}, host="a.test", build=build, variables={"PORT": b"81"}))
    assert own["ports"][0]["containerPort"] == 81 and "env" not in own


@pytest.mark.parametrize(
    ("exposed", "history", "variables", "port"),
    [
        (
            [80, 3000],
            ["EXPOSE map[80/tcp:{}]", "RUN x", "/bin/sh -c #(nop) EXPOSE 3000", "CMD"],
            [],
            3000,
        ),
        ([22, 3000], ["EXPOSE [22/tcp 3000/tcp]"], [], 3000),
        ([80, 443], [], [], 80),
        ([80, 4000], ["/bin/sh -c #(nop) EXPOSE $PORT"], ["PORT=4000"], 4000),
        ([], [], ["PORT=4000"], 4000),
        ([1, 2], [], [], None),
        ([], [], ["PORT=none"], None),
    ],
)
def test_the_port_of_an_image(exposed, history, variables, port):
    config = {"ExposedPorts": {f"{number}/tcp": {} for number in exposed}, "Env": variables}
    image = {"config": config, "history": [{"created_by": line} for line in history]}
    assert serving.exposed_port(json.dumps(image).encode()) == port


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


def test_variables_are_only_in_the_secret(live):
    live = released(live, variables={"TOKEN": b"hidden"})
    assert [
        key for key in live if base64.b64encode(b"hidden").decode() in json.dumps(live[key])
    ] == [("Secret", "web-env")]


def test_a_backup_before_the_release_command_stays_until_it_is_turned_off(live):
    def is_backed_up(**flags):
        planned = draft(live, image="web:3", processes=processes, **flags)
        steps = planned.plan_steps(planned.changes, "web-release-3")
        return StepPurpose.BACKUP in [step.purpose for step in steps]

    with pytest.raises(ApiError, match="--backup needs a line release in the Procfile"):
        draft(live, backup=True)
    processes = {"release": ["migrate"]}
    assert not is_backed_up() and is_backed_up(backup=True)
    live = released(live, image="web:2", processes=processes, backup=True)
    assert is_backed_up() and not is_backed_up(backup=False)
    live = released(live, image="web:2", processes=processes, backup=False)
    assert not is_backed_up()
