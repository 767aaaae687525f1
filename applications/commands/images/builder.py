"""Build the images of a site or a project, and store them in the cluster.

A built image is named after its ID, so a workload changes exactly when its image does, and an
import never replaces an image that other pods use.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.cli.features.images import publisher, push
from holdfast.cli.features.images.publisher import BuildRequest, FinishedBuild

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.applications.operations.client import ApplicationClient


class ImageBuilder:
    """Builds the images of one release. Get one from `open_builder`. Methods raise ApiError."""

    def __init__(
        self,
        program: str,
        application: ApplicationClient,
        nodes: Sequence[Node],
        archives: contextlib.AsyncExitStack,
        report: Callable[[str], None] | None,
    ) -> None:
        self.program = program
        self.platforms: Sequence[str] = ()
        """The platforms of the nodes, the most common one first."""
        self.imports = True
        """Whether each node imports the images, because the cluster keeps none."""
        self._client, self._nodes = application.client, nodes
        self._pusher = push.ImagePusher(application.client, application.namespace)
        self._archives, self._report = archives, report
        self._finished: list[tuple[object, FinishedBuild]] = []

    async def ask_cluster(self) -> None:
        """Find out `platforms` and `imports`."""
        counts = Counter(node.status.nodeInfo.architecture for node in self._nodes)
        self.platforms = [f"linux/{name}" for name, _ in counts.most_common() if name]
        with tolerating(*push.UNSUPPORTED if self._nodes else ()):
            self.platforms, self.imports = await self._pusher.platforms(), False

    async def build(self, request: BuildRequest, repository: str, inputs: object = None) -> str:
        """Build and store an image, and return its name. Equal `inputs` are built only once."""
        # An imported archive has only one name.
        earlier = (each for key, each in self._finished if key == inputs and not self.imports)
        if (built := next(earlier, None)) is None:
            built = await self._archives.enter_async_context(
                publisher.build(
                    self.program, request, repository, for_import=self.imports, pusher=self._pusher
                )
            )
            self._finished.append((inputs, built))
        built = built._replace(image=f"{repository}:{built.image.rpartition(':')[2]}")
        await self.store(built)
        return built.image

    async def store(self, built: FinishedBuild) -> None:
        """Push an image, or have the nodes import it."""
        from holdfast.cli.commands import image

        if self._report is None:
            return
        if self.imports:
            nodes = [node.metadata.name for node in self._nodes]
            failed = await image.import_everywhere(self._client, built.image, built.path, nodes)
            if failed == len(nodes):
                raise ApiError(Reason.BAD_REQUEST, "no node has imported the image")
        else:
            self._report(await built.push(self._pusher))


@contextlib.asynccontextmanager
async def open_builder(
    program: str,
    application: ApplicationClient,
    report: Callable[[str], None] | None,
    nodes: Sequence[Node] = (),
) -> AsyncIterator[ImageBuilder]:
    """Yield a builder, whose archives are deleted on exit.

    `report` gets the summary of each push. Without it, as in a dry run, nothing is stored. `nodes`
    import the images if the cluster keeps none.
    """
    async with contextlib.AsyncExitStack() as archives:
        builder = ImageBuilder(program, application, nodes, archives, report)
        await builder.ask_cluster()
        yield builder
