"""A developer's folder, and a buildah that keeps its images beside it."""

import os
import shutil

import pytest

from tests.support.busybox import static_busybox

DOCKERFILE = """\
FROM scratch
COPY busybox ballast /
COPY start /
EXPOSE 8080
CMD ["/busybox", "sh", "/start"]
"""


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """Yield the folder `web`, whose image runs the script `start`."""
    storage = tmp_path / "buildah"
    settings = f'[storage]\ndriver="vfs"\nrunroot="{storage}/run"\ngraphroot="{storage}/graph"\n'
    (tmp_path / "storage.conf").write_text(settings)
    monkeypatch.setenv("CONTAINERS_STORAGE_CONF", str(tmp_path / "storage.conf"))
    (folder := tmp_path / "web").mkdir()
    (folder / "Dockerfile").write_text(DOCKERFILE)
    (folder / "ballast").write_bytes(os.urandom(5 << 20))
    shutil.copy(static_busybox(), folder / "busybox")
    yield folder
    shutil.rmtree(tmp_path)
