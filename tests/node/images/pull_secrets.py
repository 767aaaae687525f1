"""Build the Secrets with which a node pulls images."""

from __future__ import annotations

import json

from holdfast.api.core.v1 import core_pb2 as core

JSON, DOCKERCFG = "kubernetes.io/dockerconfigjson", "kubernetes.io/dockercfg"


def secret(auths: object, type_: str = JSON, name: str = "pull") -> core.Secret:
    """Return an image pull Secret. `auths` maps registry patterns to credentials."""
    message = core.Secret(type=type_)
    message.metadata.name = name
    key, tree = (".dockerconfigjson", {"auths": auths}) if type_ == JSON else (".dockercfg", auths)
    message.data[key] = json.dumps(tree).encode()
    return message
