"""A site that stops first keeps its own files through an edited config, and loses no request."""

import subprocess

import pytest

from tests.support.cluster import HOLDFAST, node_address, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

PROJECT = """
name: shop
services:
  web:
    image: localhost/holdfast-demo:1
    restart: always
    command: >-
      sh -c 'trap exit TERM; cat /settings >>/tmp/seen; . /settings;
      httpd -f -p 8080 -h /tmp & wait'
    configs: [settings]
    volumes: [data:/data]
    deploy: {update_config: {monitor: 1s}}
    x-holdfast: {hosts: [shop.test], issuer: none, port: 8080, health_path: /seen}
configs: {settings: {file: settings}}
volumes: {data: }
"""


def test_an_edited_config_and_its_rollback_keep_the_files(tmp_path):
    (tmp_path / "compose.yaml").write_text(PROJECT)
    with started_cluster() as lab, node_address(lab):
        lab.holdfast(
            "annotate", "--overwrite", "ns/kube-system", "holdfast.dev/gateway-host-ports=80,443"
        )

        def deploy(settings):
            (tmp_path / "settings").write_text(f"{settings}\n")
            return lab.attempt("sh", "-c", f"cd {tmp_path} && {HOLDFAST} deploy", timeout_s=300)

        assert deploy("A=1").returncode == 0
        (address,) = lab.get("ingress", "web")["status"]["loadBalancer"]["ingress"]
        curl = f"curl -s -HHost:shop.test {address['ip']}/seen"
        until(lambda: lab.attempt("sh", "-c", curl).stdout == "A=1\n", "the site", poll_s=1)

        visits = f"until [ -e {tmp_path}/end ]; do {curl} -o/dev/null -w'%{{http_code}} '; done"
        argv = (*lab.home.entering, "sh", "-c", visits)
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as visitor:
            try:
                assert deploy("A=2").returncode == 0
            finally:
                (tmp_path / "end").touch()
            assert set(visitor.communicate()[0].split()) == {"200"}

        assert deploy("exit 3").returncode == 1
        seen = lab.run("sh", "-c", curl).splitlines()
        assert [*dict.fromkeys(seen)] == ["A=1", "A=2", "exit 3"]
        assert seen[-1] == "A=2"
        until(lambda: len(lab.get("pods")["items"]) == 1, "one pod")
