"""The role `view` learns no password, and the program still gets exactly what Compose computes."""

import base64
import json
import random
import shutil
import subprocess

import pytest

from holdfast.api import codec
from holdfast.api.core.v1.core_pb2 import Pod, Secret
from holdfast.applications.compiler import release_commands, volumes
from holdfast.applications.model import descriptions
from holdfast.applications.model.descriptions import ReleaseTask
from holdfast.node.specs import environment
from tests.applications.compose import compiling, corpus

PASSWORD = "hunter2 $(A) 'x"
ENV_FILE = 'PASSWORD="hunter2 $$(A) \'x"\nWORD=hunter2\nFLAGS="-a hunter2"\nEMPTY=\n'


@pytest.fixture
def deploy(tmp_path):
    def deploy(service, **sections):
        (tmp_path / ".env").write_text(ENV_FILE)
        (tmp_path / "app.conf").write_text("smtp: hunter2")
        return compiling.project(compiling.write(tmp_path, {"web": service}, **sections))

    return deploy


def on_node(compiled, workload=None, *secrets):
    """Return a workload's container, and the variables that a node gives to it."""
    messages = {key: codec.decode_object(tree)[1] for key, tree in compiled.objects.items()}
    spec = (workload or messages["Deployment", "web"]).spec.template.spec
    known = {m.metadata.name: m for m in (*messages.values(), *secrets) if isinstance(m, Secret)}
    sources = environment.EnvSources(secrets=known)
    return spec.containers[0], environment.resolve(Pod(spec=spec), spec.containers[0], sources)


@pytest.mark.parametrize(
    "service",
    [
        {"command": "serve --requirepass ${WORD}"},
        {"command": "serve $FLAGS"},
        {"command": "serve --requirepass hunter2"},
        {"command": ["serve", "${SECRET:-hunter2}"]},
        {"command": "serve postgres://app:hunter2@db"},
        {"entrypoint": ["sh", "-c", "serve --password=hunter2"]},
        {"healthcheck": {"test": "ping -a $WORD"}},
        {"healthcheck": {"test": "ping -phunter2"}, "environment": {"DB_PASSWORD": "hunter2"}},
        {"healthcheck": {"test": ["CMD", "ping", "${PASSWORD}"]}},
        {"post_start": [{"command": "seed $WORD"}], "pre_stop": [{"command": ["$WORD"]}]},
        {"x-holdfast": {"release": "migrate $WORD && seed"}},
        {"environment": {"A": "hunter2", "B": "${X:-hunter2}", "C": "$WORD", "D:E": "hunter2"}},
        {"env_file": ".env"},
        {"volumes": ["./app.conf:/app.conf:ro"]},
        {"configs": ["conf"]},
        {"labels": {"widget.key": "hunter2", "job": "dump $PASSWORD"}},
        {"labels": {"traefik.http.middlewares.a.basicauth.users": "ann:hunter2"}},
    ],
)
def test_only_secrets_have_a_password(deploy, service):
    compiled = deploy(service, configs={"conf": {"content": "pass $WORD"}})
    visible = [tree for (kind, _), tree in compiled.objects.items() if kind != "Secret"]
    text = json.dumps([codec.to_json(compiled.description.spec), visible, compiled.warnings])
    assert "hunter2" not in text
    assert all(kind != "ConfigMap" for kind, _ in compiled.objects)


def test_the_spec_keeps_references(deploy):
    service = {"command": 'serve -p "${PASSWORD}" $$HOME', "environment": ["A=${WORD}", "B=x$WORD"]}
    (web,) = deploy(service).description.spec.services
    assert web.command == ["serve", "-p", "${PASSWORD}", "$$HOME"]
    assert [(each.name, each.value) for each in web.variables] == [("A", "${WORD}"), ("B", "")]


def test_the_program_gets_what_compose_computes(tmp_path):
    rng = random.Random(1)
    parts = ("a", " ", " ", "$WORD", "${FLAGS}", '"$PASSWORD"', "'$WORD'", "$EMPTY", "$$", "$$(A)")
    parts += ("${NONE:-b c}", "${WORD:+'d'}", '"e f"', "$UNSET", "=", "\\ ")
    texts = ["x" + "".join(rng.choices(parts, k=rng.randint(1, 7))) for _ in range(150)]
    (tmp_path / ".env").write_text(ENV_FILE)
    for text in texts:
        service = {"command": text, "environment": [f"A={text}", f"B:C={text}"]}
        compiled = compiling.project(compiling.write(tmp_path, {"web": service}))
        expected = corpus.load(tmp_path).services["web"]
        container, variables = on_node(compiled)
        assert [*environment.expand_all(container.args, variables)] == expected["command"], text
        assert variables.items() >= expected["environment"].items(), text


def test_included_files_may_disagree_about_a_value(tmp_path):
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub/.env").write_text("A=inner")
    compiling.write(tmp_path / "sub", {"web": {"command": "serve $A"}})
    compiling.write(tmp_path, {"web": {"environment": {"B": "$A"}}}, include=["sub/compose.yaml"])
    container, variables = on_node(compiling.project(tmp_path))
    assert environment.expand_all(container.args, variables) == ("serve", "inner")
    assert variables["B"] == ""


@pytest.mark.parametrize(
    "words", [["sh", "-c", 'echo "$$0"', "$PASSWORD"], ["echo", "$PASSWORD"]], ids=["sh", "busybox"]
)
def test_a_probe_and_a_hook_get_their_words(deploy, words):
    service = {"healthcheck": {"test": ["CMD", *words]}, "pre_stop": [{"command": words}]}
    container, variables = on_node(deploy(service))
    busybox = shutil.which("busybox")
    if words[0] != "sh":
        assert volumes.TOOLS_DIRECTORY in [mount.mountPath for mount in container.volumeMounts]
        if busybox is None:
            pytest.skip("needs busybox")
    inline = {variable.name: variable.value for variable in container.env}
    probe = environment.expand_all(container.readinessProbe.handler.exec.command, inline)
    for command in (probe, container.lifecycle.preStop.exec.command):
        local = [word.replace(volumes.BUSYBOX, busybox or "") for word in command]
        output = subprocess.check_output(
            local, env=variables | {"PATH": "/usr/bin:/bin"}, text=True
        )
        assert output == f"{PASSWORD}\n"


def test_a_release_command_gets_its_words(deploy):
    compiled = deploy({"command": "serve $WORD", "x-holdfast": {"release": ["up", "$PASSWORD"]}})
    workload = codec.decode_object(compiled.objects["Deployment", "web"])[1]
    secret, job = release_commands.release_objects(
        compiled.description, "web", ReleaseTask.COMMAND, workload, "web-release-2"
    )
    container, variables = on_node(compiled, job, secret)
    assert environment.expand_all(container.args, variables) == ("up", PASSWORD)
    assert b"hunter2" not in job.SerializeToString()


def test_a_changed_word_replaces_the_pods(deploy):
    compiled = deploy({"command": "serve $WORD"})
    annotations = compiled.objects["Deployment", "web"]["metadata"]["annotations"]
    assert annotations["reloader.stakater.com/auto"] == "true"
    assert [*compiled.objects["Secret", "web-words"]["data"].values()] == [
        base64.b64encode(b"hunter2").decode()
    ]
    assert descriptions.commands_of(compiled.description, "web")[1] == ["serve", "hunter2"]
