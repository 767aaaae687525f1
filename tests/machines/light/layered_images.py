"""Write image archives with several layers, as `docker save` does."""

import hashlib
import io
import json
import tarfile

from holdfast.runtime.images.ctr import host_architecture


def tar_of(files):
    """Return an archive of executable files, given their contents by path."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, data in files.items():
            info = tarfile.TarInfo(path)
            info.size, info.mode = len(data), 0o755
            tar.addfile(info, io.BytesIO(data))
    return buffer.getvalue()


def write_image(path, name, *layers, command=(), architecture=None, **settings):
    """Write an image whose layers are each a dict of files, and return its path as text."""
    files = {f"{number}/layer.tar": tar_of(layer) for number, layer in enumerate(layers)}
    diff_ids = [f"sha256:{hashlib.sha256(data).hexdigest()}" for data in files.values()]
    config = {
        "os": "linux",
        "architecture": architecture or host_architecture(),
        "config": {"Cmd": command, **settings},
        "rootfs": {"type": "layers", "diff_ids": diff_ids},
    }
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": list(files)}]
    files |= {
        "config.json": json.dumps(config).encode(),
        "manifest.json": json.dumps(manifest).encode(),
    }
    path.write_bytes(tar_of(files))
    return str(path)
