"""Promise I21: PostgreSQL, MariaDB and SQLite under load survive default backups and restores.

Each transaction adds an order, and adds its amount to an account, which changes a page in place.
The databases write their pages out as often as they can, like larger ones during a longer backup.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.objects import claim_spec, manifest
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

ROUNDS = 20
WAIT_S = 600
IMAGE = "localhost/databases:1"
RECIPE = public_images.Recipe(
    packages=("postgresql", "gosu", "mariadb-server-core", "mariadb-client-core", "sqlite3")
)
SERVERS = {
    "postgres": """
        mkdir -p -m 700 /data/pg; chown postgres /data/pg
        [ -s /data/pg/PG_VERSION ] || gosu postgres initdb -N --wal-segsize=1 -D /data/pg
        gosu postgres pg_ctl start -w -t 600 -D /data/pg -o '-k /tmp -c max_wal_size=8MB'
        sql() { psql -h /tmp -U postgres -Atq -F ' ' -v ON_ERROR_STOP=1; }
        flush='CHECKPOINT;' check='VACUUM accounts, orders;'
    """,
    "mariadb": """
        options='--user=root --datadir=/data/db --socket=/tmp/socket --skip-grant-tables
            --innodb-log-file-size=4M --innodb-buffer-pool-size=8M --innodb-max-dirty-pages-pct=0
            --skip-networking'
        mkdir -p /data/db/shop
        mariadbd --no-defaults $options &
        sql() { mariadb --no-defaults --socket=/tmp/socket -N shop; }
        until sql </dev/null; do kill -0 $!; sleep 0.2; done
        flush='' check='ALTER TABLE accounts FORCE; ALTER TABLE orders FORCE;'
    """,
    "sqlite": """
        sql() { sqlite3 -bail -separator ' ' -cmd 'PRAGMA journal_mode=WAL' /data/db | tail -1; }
        flush='PRAGMA wal_checkpoint(TRUNCATE);' check=''
        [ "$(echo 'PRAGMA integrity_check;' | sql)" = ok ]
    """,
}
"""Each starts a database, and defines a client and statements that flush and read all pages."""
CHECK = """
    echo "$check SELECT 'totals', count(*), max(id), sum(amount),
        (SELECT sum(balance) FROM accounts) FROM orders;" | sql
    exec sleep 3600
"""
LOAD = """
    {
        echo 'CREATE TABLE accounts (id int PRIMARY KEY, balance int, note text);'
        echo 'CREATE TABLE orders (id int PRIMARY KEY, amount int); BEGIN;'
        seq 0 4999 | sed "s/.*/INSERT INTO accounts VALUES (&, 0, '$(printf %0900d 0)');/"
        echo 'COMMIT;'
    } | sql
    touch /tmp/ready
    n=0
    while n=$((n + 1)); do
        echo "BEGIN; INSERT INTO orders VALUES ($n, $((n % 97)));"
        echo "UPDATE accounts SET balance = balance + $((n % 97)) WHERE id = $((n * 7919 % 5000));"
        echo 'COMMIT;'
        [ $((n % 10)) != 0 ] || echo "$flush"
        sleep 0.02
    done | sql >/dev/null
"""


def claim(name: str) -> dict[str, Any]:
    return manifest("v1", "PersistentVolumeClaim", name, spec=claim_spec())


def pod(name: str, script: str) -> dict[str, Any]:
    """Return a pod that starts a database and runs a script. A restore leaves such a pod out."""
    container = {
        "name": "main",
        "image": IMAGE,
        "command": ["sh", "-ec", SERVERS[name] + script],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    spec = {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 0,
        "containers": [container],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def eventually(lab: Cluster, namespace: str, name: str, wanted: str, *command: str) -> str:
    """Return the output of a command once it has a text. Fail if the pod ends first."""

    def output() -> str:
        text = lab.attempt(HOLDFAST, "-n", namespace, *command).stdout
        if wanted in text:
            return text
        phase = lab.holdfast("-n", namespace, "get", "pod", name, "-ojsonpath={.status.phase}")
        assert phase not in ("Failed", "Succeeded"), lab.holdfast("-n", namespace, "logs", name)
        return ""

    return until(output, f"{namespace}/{name} is ready", WAIT_S)


def restored_orders(lab: Cluster, namespace: str, name: str) -> int:
    """Check a restored database, and return the number of its orders."""
    log = eventually(lab, namespace, name, "totals", "logs", name)
    line = next(line for line in log.splitlines() if line.startswith("totals"))
    count, last, ordered, booked = map(int, line.split()[1:])
    assert (count, ordered) == (last, booked), f"{namespace}/{name}: {line}"
    return count


def test_busy_databases_survive_default_backups(tmp_path: Path) -> None:
    image = public_images.build_archive(IMAGE, RECIPE)
    (password := tmp_path / "password").write_text("correct horse")
    with cluster() as lab, node_address(lab):

        def holdfast(*arguments: str) -> str:
            return lab.run(HOLDFAST, *arguments, timeout_s=WAIT_S)

        def apply(namespace: str, objects: list[dict[str, Any]]) -> None:
            lab.holdfast("-n", namespace, "apply", "-f", "-", stdin=yaml.safe_dump_all(objects))

        holdfast("up", "--detach")
        holdfast("image", "import", str(image))
        repository = str(tmp_path / "main")
        holdfast("backup", "repository", "add", "main", repository, f"--password-file={password}")
        holdfast("create", "namespace", "shop")
        apply("shop", [*map(claim, SERVERS), *(pod(name, LOAD) for name in SERVERS)])
        for name in SERVERS:
            eventually(lab, "shop", name, "ready", "exec", name, "--", "ls", "/tmp")

        orders = dict.fromkeys(SERVERS, 0)
        for number in range(ROUNDS):
            backup = f"round-{number}"
            holdfast("backup", "create", backup, "-n", "shop")
            volumes = json.loads(holdfast("get", "backup", backup, "-ojson"))["status"]["volumes"]
            assert all(volume["pointInTime"] and volume["baseSnapshot"] for volume in volumes)
            holdfast("restore", backup, "-n", "shop", "--to-namespace", backup, "--yes")
            apply(backup, [pod(name, CHECK) for name in SERVERS])
            for name in SERVERS:
                earlier, orders[name] = orders[name], restored_orders(lab, backup, name)
                assert orders[name] > earlier, f"{name} has stopped writing"
            holdfast("delete", "namespace", backup, "--wait=false")
        for log in lab.data_dir.glob("logs/*"):
            assert b"within the pause" not in log.read_bytes(), "a pause included the upload"
