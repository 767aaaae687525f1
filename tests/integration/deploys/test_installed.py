"""Follow docs/guides/deploy.md from a laptop, against three machines with the Debian package."""

import os
import re
import shutil
import time

import pytest

from tests.integration.deploys.laptops import Laptop
from tests.integration.lifecycle import applications
from tests.machines import packages, sets
from tests.machines.light.layered_images import write_image
from tests.support.installed_cluster import FIRST, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

START = "trap exit TERM; echo %s >/index.html; /busybox httpd -f -p 8080 -h / & wait"
REPOSITORY, PASSWORD = "/srv/backups", "--password-file=/root/password"


def install(cluster, names):
    cluster.refresh()
    packages.install(cluster.machines, names)
    for name in names:
        cluster.run(
            name, "sh", "-c", f"mkdir {REPOSITORY}; umask 077; echo deploys >/root/password"
        )


def leader_of(cluster, on):
    return re.search(r"(?i)(control-\d).*\bleader", cluster.holdfast("member", "list", on=on))[1]


def test_a_site_outlives_its_machines(folder):
    (folder / "ballast").write_bytes(os.urandom(300 << 20))
    with sets.booted(3, same=True, prepared=True) as machines:
        install(cluster := InstalledCluster(machines), cluster.names)
        setting = f"--set=backup_directories={REPOSITORY}"
        join = cluster.holdfast("init", setting).split()
        for name in cluster.names[1:]:
            cluster.run(name, *cluster.control_join(), setting)
        laptop = Laptop(cluster, folder)

        output, _ = laptop.release(START % "one", "--host=shop.test", "--issuer=cluster-ca")
        assert output.endswith("\nhttps://shop.test/\n"), output
        output, pages = laptop.release(START % "two")
        assert re.search(r"\([0-9.]+(B|Ki) sent of", output) and pages == {"one", "two"}, output
        output, pages = laptop.release("echo the database is missing; exit 1")
        assert "| the database is missing" in output and pages == {"two"}, output
        applications.deploy_database(cluster)

        unused = write_image(folder.with_name("unused.tar"), "unused:1", {"file": b"text"})
        laptop.holdfast("image", "push", unused)
        for seconds in (2, 1):  # Each change starts a collection, and the first one only marks.
            retention = f"holdfast.dev/image-retention={seconds}s"
            cluster.holdfast("annotate", "--overwrite", "namespace/shop", retention)
            time.sleep(3)
        until(lambda: "unused" not in laptop.holdfast("get", "storedimages"), "the collection")

        # The next leader serves a node that has never had the image.
        cluster.holdfast("cordon", *cluster.names)
        install(cluster, added := machines.add(nodes=1))
        cluster.run(*added, *join)
        machines.power_off(lost := leader_of(cluster, FIRST))
        laptop.server = next(name for name in cluster.names if name != lost)
        laptop.holdfast("rollout", "undo", "deployment/web", "--to-revision=1")
        laptop.await_page("one")

        leader = leader_of(cluster, laptop.server)
        cluster.holdfast("backup", "repository", "add", "main", REPOSITORY, PASSWORD, on=leader)
        cluster.holdfast("backup", "create", "-n", "shop", on=leader)
        (new,) = machines.add(control=1, same=True)
        source, target = (f"{machines.root(name)}{REPOSITORY}" for name in (leader, new))
        old = set(cluster.names) - {lost}
        install(cluster, [new])
        shutil.copytree(source, target, dirs_exist_ok=True)
        machines.power_off(*old)
        cluster.holdfast("init", setting, on=new)
        cluster.holdfast("restore", f"--from={REPOSITORY}", PASSWORD, "--yes", on=new)
        (laptop := Laptop(cluster, folder, new)).await_page("one")
        laptop.holdfast("rollout", "undo", "deployment/web")
        laptop.await_page("two")
