"""A developer manages a deployed project by the names of its services, without any of its files."""

import hashlib
import json
import os

import pytest

from tests.support.cluster import HOLDFAST, node_address, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

PROJECT = """
name: shop
x-common: &common
  image: localhost/holdfast-demo:1
  restart: always
  deploy: {update_config: {monitor: 1s}}
services:
  web:
    <<: *common
    command: sh -c 'trap exit TERM; echo "$$P" >/index.html; httpd -f -p 8080 -h / & wait'
    environment: {P: "${PASSWORD:?}"}
    depends_on: [db]
    x-holdfast: {hosts: [shop.test], issuer: none, port: 8080, release: echo migrated}
  db:
    <<: *common
    command:
      - sh
      - -c
      - >-
        echo start | tee -a /data/log;
        trap "sleep 2; echo end >>/data/log; exit" TERM; sleep 1d & wait
    volumes: [data:/data]
volumes: {data: }
"""


def test_day_two(tmp_path):
    (tmp_path / "compose.yaml").write_text(PROJECT)
    (tmp_path / ".env").write_text("PASSWORD=secret")
    (tmp_path / "dump").write_bytes(dump := os.urandom(5 << 20))
    with started_cluster() as lab, node_address(lab):
        lab.holdfast(
            "annotate", "--overwrite", "ns/kube-system", "holdfast.dev/gateway-host-ports=80,443"
        )
        lab.run("sh", "-c", f"cd {tmp_path} && {HOLDFAST} user add ada -n shop")
        ada = f"{HOLDFAST} --kubeconfig={tmp_path}/ada.kubeconfig"

        def run(line):
            return lab.run("sh", "-c", f"cd {tmp_path} && {ada} {line}", timeout_s=300)

        def visit():
            address = json.loads(run("get ingress/web -ojson"))["status"]["loadBalancer"]["ingress"]
            curl = "curl", "-so/dev/null", "-w%{http_code}", "-HHost: shop.test", address[0]["ip"]
            return lab.attempt(*curl).stdout

        run("deploy")
        (tmp_path / ".env").unlink()
        assert run("compose exec web cat /index.html") == "secret\n"
        (tmp_path / "compose.yaml").unlink()

        run("app exec db sh -c 'cat >/data/rows' <dump")
        assert run("app exec db cat /data/rows | sha256sum").startswith(
            hashlib.sha256(dump).hexdigest()
        )
        run("app cp db:/data/rows copy")
        assert (tmp_path / "copy").read_bytes() == dump
        (volume,) = json.loads(run("app status -o json"))["volumes"]
        assert len(dump) <= volume["usedBytes"] < 2 * len(dump)

        for service in ("db", "web"):
            run(f"app exec {service} touch /upload")
        assert run("app restart") == "db restarted\nweb restarted\n"
        for service in ("db", "web"):
            run(f"app exec {service} test -e /upload")
        assert run("app exec db cat /data/log").split() == ["start", "end", "start"]
        lines = map(json.loads, run("app logs -o json").splitlines())
        assert [(line["service"], line["text"]) for line in lines] == [
            ("web", "migrated"),  # Services with the same image start after the release command.
            ("db", "start"),
            ("db", "start"),
        ]

        run("app maintenance on")
        run("app set DEBUG=1")
        until(lambda: visit() == "503", "the maintenance page", poll_s=1)
        run("app maintenance off")
        until(lambda: visit() == "200", "the site", poll_s=1)
