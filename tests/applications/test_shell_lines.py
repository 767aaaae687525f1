"""A Procfile's line gets the words that a shell would give it, and the stop signal."""

import json
import random
import subprocess

import pytest

from holdfast.api import codec
from holdfast.api.core.v1.core_pb2 import Pod, Secret
from holdfast.applications.compiler import release_commands, shell_lines
from holdfast.applications.compose import procfiles
from holdfast.applications.compose.description import SiteFlags, describe_site
from holdfast.applications.model.descriptions import ReleaseTask
from holdfast.node.specs import environment
from tests.applications.compose import compiling

VARIABLES = {"A": b"one", "FLAGS": b"-a -b", "EMPTY": b"", "ODD": b"$(A)"}


def compiled(procfile):
    processes = procfiles.parse(procfile)
    flags = SiteFlags("web", "web:1", "a.test", processes=processes, variables=VARIABLES)
    return compiling.compiled(describe_site(flags, None)[0])


def arguments(line, process="web"):
    """Return what the image's entry point gets."""
    site = compiled(f"{process}: {line}")
    messages = [codec.decode_object(tree)[1] for tree in site.objects.values()]
    workload = codec.decode_object(site.objects["Deployment", "web"])[1]
    if process == "release":
        *own, workload = release_commands.release_objects(
            site.description, "web", ReleaseTask.COMMAND, workload, "job"
        )
        messages += own
    secrets = {each.metadata.name: each for each in messages if isinstance(each, Secret)}
    spec = workload.spec.template.spec
    sources = environment.EnvSources(secrets=secrets)
    variables = environment.resolve(Pod(spec=spec), spec.containers[0], sources)
    return [*environment.expand_all(spec.containers[0].args, variables)]


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("./bin/rails server", ["./bin/rails", "server"]),
        ("puma -p ${PORT:-3000} -b :$PORT", ["puma", "-p", "8080", "-b", ":8080"]),
        ('gunicorn "app:create()" "$FLAGS" \'$A\'', ["gunicorn", "app:create()", "-a -b", "$A"]),
        ("serve --password=hunter2 -e x$A", ["serve", "--password=hunter2", "-e", "xone"]),
    ],
)
def test_the_entry_point_gets_the_words_of_a_plain_line(line, words):
    assert arguments(line) == words


def test_so_it_does_for_the_release_command():
    assert arguments("migrate $A", "release") == ["migrate", "one"]


def test_a_password_stays_hidden():
    objects = compiled("web: serve --password=hunter2 -p $PORT").objects
    assert "hunter2" not in json.dumps(objects["Deployment", "web"])


@pytest.mark.parametrize(
    ("line", "script"),
    [
        ("QUEUE=mail B='a b' work", "QUEUE=mail B='a b' exec work"),
        ("cd app && migrate; A=1 serve 'a;b'", "cd app && migrate; A=1 exec serve 'a;b'"),
        ("serve $(nproc) >log 2>&1", "exec serve $(nproc) >log 2>&1"),
        ("serve $FROM_IMAGE", "exec serve $FROM_IMAGE"),
        ("serve $FLAGS", "exec serve $FLAGS"),
        ("serve *.conf", "exec serve *.conf"),
        ("migrate && exec serve", ""),
        ("migrate && echo done", ""),
        ("trap clean EXIT; serve", ""),
        ("a & b", ""),
        ("a | b", ""),
        ("a; b # c; d", ""),
        ("if a; then b; fi", ""),
        ('a; b "$(c "d; e")"', ""),
        ("A=1", ""),
    ],
)
def test_the_last_command_replaces_the_shell_if_nothing_is_left_to_do(line, script):
    assert arguments(line) == ["/bin/sh", "-c", script or line]


def test_a_real_shell_agrees(tmp_path):
    rng, variables = random.Random(1), {name: each.decode() for name, each in VARIABLES.items()}
    parts = ("a", "é", "-x=", " ", " ", " ", "$A", "${A}", "$FLAGS", "$EMPTY", "$ODD", "$NONE")
    parts += ("${A:-b}", "${EMPTY:-b}", '"$EMPTY"', '"$FLAGS $A"', "'$A;'", "''", '"\'"', "'$'")
    plain = 0
    for _ in range(200):
        line = "/usr/bin/printf '%s\\0' x" + "".join(rng.choices(parts, k=rng.randint(1, 5)))
        if (words := shell_lines.words_of(line.strip(), VARIABLES)) is None:
            continue
        plain += 1
        output = subprocess.check_output(["/bin/sh", "-c", line], env=variables, cwd=tmp_path)
        texts = ["".join(variables[p.text] if p.is_variable else p.text for p in w) for w in words]
        assert texts[2:] == output.decode().split("\0")[:-1], line
    assert plain > 50
