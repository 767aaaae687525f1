"""A developer who deploys a folder to booted machines, and visits the site."""

import os
import subprocess
import time

from tests.support.cluster import HOLDFAST
from tests.support.installed_cluster import FIRST, WAIT_S
from tests.support.waiting import until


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
        file = self.folder / "compose.yaml"
        source = f"-f{file}" if file.exists() else self.folder
        with self._start(*self._holdfast, "deploy", source, *flags) as process:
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
