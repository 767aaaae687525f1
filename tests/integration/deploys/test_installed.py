"""Follow docs/guides/deploy.md from a laptop, against three machines with the Debian package."""

import os
import re
import shutil
import subprocess
import time

import pytest

from tests.integration.lifecycle import applications
from tests.machines import packages, sets
from tests.machines.light.layered_images import write_image
from tests.support.cluster import HOLDFAST
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

START = "trap exit TERM; echo %s >/index.html; /busybox httpd -f -p 8080 -h / & wait"
REPOSITORY, PASSWORD = "/srv/backups", "--password-file=/root/password"


class Laptop:
    """A developer's machine in the cluster's network, with the file of `user add`."""

    def __init__(self, cluster, folder, server=FIRST):
        self.cluster, self.folder, self.server = cluster, folder, server
        (config := folder.with_name("ada.kubeconfig")).touch(0o600)
        config.write_text(cluster.holdfast("user", "add", "ada", "-nshop", "--file=-", on=server))
        self._holdfast = HOLDFAST, f"--kubeconfig={config}"

    def _start(self, *argv):
        with self.cluster.machines.lan.namespace("lan").entered():
            return subprocess.Popen(
                argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
            )

    def holdfast(self, *arguments):
        process = self._start(*self._holdfast, *arguments)
        output = process.communicate()[0]
        assert process.returncode == 0, output
        return output

    def page(self):
        resolve = f"shop.test:443:{self.cluster.addresses[self.server]}"
        flags = "-sSkm10", "--noproxy", "*", "--resolve", resolve
        return self._start("curl", *flags, "https://shop.test").communicate()[0].strip()

    def release(self, script, *flags):
        """Deploy, and return the output and the pages that visitors got. Print when each came."""
        (self.folder / "start").write_text(script)
        output, pages, began = "", set(), time.monotonic()
        with self._start(*self._holdfast, "deploy", self.folder, *flags) as process:
            os.set_blocking(process.stdout.fileno(), False)
            is_running = True
            while is_running:
                is_running = process.poll() is None
                text, page = (process.stdout.buffer.read() or b"").decode(), self.page()
                for line in (*text.splitlines(), *({page} - pages)):
                    print(f"{time.monotonic() - began:5.1f} s  {line}")  # noqa: T201
                output += text
                pages.add(page)
                time.sleep(0.2)
        return output, pages

    def await_page(self, text):
        until(lambda: self.page() == text, f"the page says {text}", WAIT_S, 2)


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
