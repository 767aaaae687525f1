"""Manage the container images on a node.

`puller` pulls them with credentials from `keyring`, and `pull_records` tracks which pods may use
them. `image_gc` removes those that `gc_policy` selects, unless `retention` keeps them.
`image_volumes` mounts them as volumes.
"""

from __future__ import annotations

from holdfast.node.images.puller import PULLS_MAX, ImagePuller

__all__ = ["PULLS_MAX", "ImagePuller"]
