"""A volume's assets follow the releases of real containers, also backwards."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from holdfast.runtime.images import archive
from holdfast.runtime.images.archive import ImageConfig, LayerEntry
from tests.support.busybox import static_busybox
from tests.support.cluster import HOLDFAST, started_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]


def image_of(number: int, command: tuple[str, ...]) -> bytes:
    entries = [
        LayerEntry("busybox", Path(static_busybox()).read_bytes(), 0o755),
        LayerEntry("public/app.css", b"%d" % number),
        LayerEntry("public/robots.txt", b"%d" % number),
        LayerEntry(f"public/{number}.js", b"js"),
    ]
    return archive.build(f"localhost/assets:{number}", entries, ImageConfig(command))


def test_a_proxy_has_the_assets_of_the_code_that_runs(tmp_path: Path):
    usual = {"restart": "always", "stop_grace_period": "1s"}
    app = usual | {"volumes": ["public:/public"], "deploy": {"update_config": {"monitor": "2s"}}}
    proxy = usual | {"image": "localhost/holdfast-demo:1", "command": "sleep 9999"}
    proxy |= {"volumes": ["public:/srv:ro"], "depends_on": ["app"]}
    file, target = tmp_path / "compose.yaml", ("--app=shop", "--namespace=default")

    with started_cluster() as lab:

        def deploy(number: int, command: tuple[str, ...] = ("/busybox", "sleep", "9999")) -> str:
            (tmp_path / "image.tar").write_bytes(image_of(number, command))
            lab.run(HOLDFAST, "image", "import", str(tmp_path / "image.tar"))
            code = app | {"image": f"localhost/assets:{number}", "x-holdfast": {"role": "code"}}
            services = {"app": code, "proxy": proxy}
            file.write_text(json.dumps({"services": services, "volumes": {"public": {}}}))
            arguments = "deploy", "-f", str(file), "--name=shop", target[1]
            return lab.attempt(HOLDFAST, *arguments).stderr

        def shell(service: str, *command: str) -> list[str]:
            return lab.attempt(HOLDFAST, "app", "exec", *target, service, *command).stdout.split()

        def served() -> list[str]:
            return shell("proxy", "sh", "-c", "ls -A /srv; cat /srv/app.css /srv/robots.txt")

        assert "has succeeded" in deploy(1)
        shell("app", "/busybox", "sh", "-c", "echo ' own' >/public/robots.txt")
        assert "Warning: the volume at /public keeps its own robots.txt" in deploy(2)
        assert served() == ["1.js", "2.js", "app.css", "robots.txt", "2", "own"]
        assert "was rolled back" in deploy(3, ("/busybox", "false"))
        assert served() == ["2.js", "3.js", "app.css", "robots.txt", "2", "own"]
        lab.run(HOLDFAST, "app", "undo", "1", *target)
        assert served() == ["1.js", "2.js", "app.css", "robots.txt", "1", "own"]
