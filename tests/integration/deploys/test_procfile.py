"""A folder with a Procfile and a volume, and one-off commands, with real containers."""

import pytest

from tests.support.cluster import HOLDFAST, cluster, node_address

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

DOCKERFILE = "FROM scratch\nCOPY busybox /bin/sh\nCOPY busybox version /\nVOLUME /cache\n"
PROCFILE = """\
web: trap exit TERM; /busybox httpd -f -p $PORT -h / & wait
worker: trap exit TERM; test -z "$CRASH" || exit 3; /busybox sleep 1d & wait
release: /busybox cat /version >>/media/log; echo "migrated for $COLOR"
"""
PROJECT = """\
services:
  tool: {image: "localhost/holdfast-demo:1", environment: {COLOR: red}, stop_grace_period: 1s}
"""


def test_a_procfile_and_one_off_commands(folder, tmp_path):
    (folder / "Dockerfile").write_text(DOCKERFILE)
    (folder / "Procfile").write_text(PROCFILE)
    (tmp_path / "compose.yaml").write_text(PROJECT)
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.holdfast("user", "add", "ada", "-n", "shop", f"--file={tmp_path}/ada")

        def ada(*arguments, **options):
            flags = HOLDFAST, f"--kubeconfig={tmp_path}/ada"
            return lab.attempt(*flags, *arguments, timeout_s=400, **options)

        def deploy(version, variables, *flags):
            (folder / "version").write_text(f"{version}\n")
            (tmp_path / "env").write_text(variables)
            return ada("deploy", str(folder), f"--env-file={tmp_path}/env", *flags)

        first = deploy(1, "COLOR='red'", "--host=shop.test", "--issuer=none", "--volume=/media")
        assert first.stdout.endswith("http://shop.test/\n"), first.stderr
        assert "migrated for red" in first.stderr
        scale = "app scale worker=1 -a web -n shop"
        assert f"holdfast {scale}" in first.stderr and ada(*scale.split()).returncode == 0

        failed = deploy(2, "COLOR=blue\nCRASH=1", "--replace-variables")
        assert failed.returncode == 1 and "migrated for blue" in failed.stderr
        assert "release 2 was rolled back: web-worker failed" in failed.stderr
        script = "echo $COLOR $CRASH $KUBERNETES_PORT; /busybox cat /version /media/log -; exit 7"
        result = ada("app", "run", "/bin/sh", "-c", script, stdin="input\n")
        assert (result.returncode, result.stdout) == (7, "red\n1\n1\n2\ninput\n"), result.stderr

        compose = "compose", "-n", "shop", "-p", "tools", "-f", str(tmp_path / "compose.yaml")
        assert ada(*compose, "up", "--wait").returncode == 0
        for verb in (("run", "--rm"), ("exec",)):
            result = ada(*compose, *verb, "tool", "sh", "-c", "echo $COLOR; cat", stdin="input\n")
            assert result.stdout == "red\ninput\n", result.stderr

        assert "several applications" in ada("app", "remove").stderr
        removed = ada("app", "remove", "-a", "web", "--delete-data", "--yes")
        assert removed.stdout.count("image holdfast.internal/web:") == 2, removed.stdout
        assert "web" not in ada("get", "all,ingresses,secrets,storedimages", "-oname").stdout
