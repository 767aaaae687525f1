"""Give the services of a Compose file the images of another environment, before it is expanded.

The destination of a promotion then needs no value for a tag. Values that it does store still count.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping

from holdfast.applications.compose.reading import Tree
from holdfast.applications.model.templates import literal, names_in

_REQUIRED = re.compile(r"\$\$|\$\{(\w+):?\?[^{}]*\}")


class ImageSubstitution:
    """The `LoadOptions.rewrite` of a promotion, which remembers what it has seen."""

    def __init__(self, images: Mapping[str, str], own_variables: Container[str]) -> None:
        """`images` are by service. An image that names one of `own_variables` is not replaced."""
        self._images, self._own_variables = images, own_variables
        self.held: dict[str, list[str]] = {}
        """The services that were left their images, each with the variables that are the cause."""
        self.replaced_variables: set[str] = set()
        """The names in the images that were replaced."""

    def __call__(self, tree: Tree) -> Tree:
        """Return a document with the other images, and without required build arguments."""
        if not isinstance(services := tree.get("services"), dict):
            return tree
        valid = {name: each for name, each in services.items() if isinstance(each, dict)}
        written = {name: str(each["image"]) for name, each in valid.items() if "image" in each}
        by_template = {
            written[name]: self._images[name] for name in written if name in self._images
        }
        changed = {name: dict(each) for name, each in valid.items()}
        for name, service in changed.items():
            # A service that the source lacks follows those whose image is written like its own.
            image = self._images.get(name) or by_template.get(written.get(name, ""))
            if image and service.keys() & {"image", "extends"}:
                self._replace(name, service, image)
            if isinstance(build := service.get("build"), dict) and "args" in build:
                service["build"] = build | {"args": _optional(build["args"])}
        return tree | {"services": services | changed}

    def _replace(self, name: str, service: Tree, image: str) -> None:
        used = names_in(str(service.get("image", "")))
        if own := [each for each in used if each in self._own_variables]:
            self.held[name] = own
        else:
            self.replaced_variables.update(used)
            service["image"] = literal(image)


def _optional(value: object) -> object:
    """Return a tree in which no variable is required.

    Nothing is built, so an argument without a value is only one that differs.
    """
    if isinstance(value, dict):
        return {key: _optional(each) for key, each in value.items()}
    if isinstance(value, list):
        return [*map(_optional, value)]
    if isinstance(value, str):
        return _REQUIRED.sub(lambda match: f"${{{match[1]}-}}" if match[1] else match[0], value)
    return value
