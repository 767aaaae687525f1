"""`compose up` and `deploy -f`: build the images, convert the project, and release it.

The project is converted and checked before anything is built or changed. Nothing is deleted for
being absent from the files until the release has passed a dry run, and data never is.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.api import codec
from holdfast.api.bulk import lookups
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.compose import (
    containers,
    conversion,
    drafts,
    extension,
    names,
    shared_pods,
    steps,
    volumes,
)
from holdfast.api.features.compose.context import (
    ComposeConversion,
    ConvertOptions,
    ServiceBuild,
    Tree,
)
from holdfast.api.features.compose.drafts import DraftOptions
from holdfast.api.features.compose.errors import invalid, located
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.releases import changes, objects
from holdfast.api.features.releases.changes import DescribedObject
from holdfast.api.features.releases.planner import ReleaseDraft
from holdfast.api.features.releases.publishing import Drafter
from holdfast.api.features.releases.records import ObjectName
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims, replicated
from holdfast.cli.apply import applyset, waiting
from holdfast.cli.commands import image
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.features.backups import team_backups
from holdfast.cli.features.compose import builds, host_paths, inventory, status, targets
from holdfast.cli.features.compose.bind_nodes import BindNodes
from holdfast.cli.features.compose.files import LocalFiles
from holdfast.cli.features.compose.inventory import ProjectObject
from holdfast.cli.features.compose.lifecycle import POLL_S, ProjectClient
from holdfast.cli.features.images import publisher
from holdfast.cli.features.releases import commits, following, image_volumes
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.cli.features.images.push import ImagePusher

TOOLS_IMAGE = "localhost/holdfast-demo:1"
"""The built-in image with a static busybox, which every node has."""
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
_POD_SECURITY = "violates PodSecurity"
_LOOKUP_SCRIPT = """
uid=`$TOOLS awk -F: -v n="$1" '$1 == n || $3 == n {print $3 ":" $4; exit}' /etc/passwd`
gid=`$TOOLS awk -F: -v n="$2" '$1 == n {print $3; exit}' /etc/group`
case $1 in *[!0-9]*) ;; *) uid=${uid:-$1:0} ;; esac
case $2 in "") gid=${uid#*:} ;; *[!0-9]*) ;; *) gid=$2 ;; esac
echo "${uid%:*}:$gid" >/dev/termination-log
"""


@dataclass(frozen=True, slots=True)
class UpOptions:
    """The flags of `compose up` or `deploy -f`."""

    build: bool
    no_build: bool
    builder: str | None
    bind_mounts: str
    """One of "auto", "host" and "copy"."""
    wait: bool
    timeout_s: float | None
    remove_orphans: bool
    bind_nodes: Sequence[str] = ()
    allow_detach: bool = False
    force_conflicts: bool = False
    is_deploy: bool = False
    """Whether the leader carries the release out, and rolls all of it back if a part fails."""
    start_s: float = 0.0
    """The time that the user allows for the start of a pod, or 0 if none was named."""
    is_dry_run: bool = False
    """Whether images are only built, and nothing is written."""
    private_files: Sequence[Path] = ()
    """The env files and kubeconfigs that the command has read, which no image may get unasked."""


class ProjectStartup:
    """One run of `compose up` for the `selected` services."""

    def __init__(
        self,
        cluster: ProjectClient,
        project: ComposeProject,
        selected: Sequence[str],
        options: UpOptions,
        warn: Callable[[str], None],
    ) -> None:
        self._cluster = cluster
        self._client = cluster.client
        self._project = project
        self._selected = shared_pods.complete(project, selected)
        self._options = options
        self._warn = warn
        self._nodes: list[Node] = []  # Empty if the user may not list them.

    async def apply(self, failures: ErrorCollector) -> None:
        """Bring the project's objects up to date. Errors are raised, or counted in `failures`."""
        options, releases = self._options, self._cluster.releases
        drafter = await self.prepare()
        publication = await following.publish(
            releases, drafter, options.timeout_s, failures, is_supervised=False
        )
        if options.wait and not failures.count:
            awaited = following.awaited_objects(releases, publication.draft.changes)
            if await waiting.wait_until_ready(self._client, awaited, options.timeout_s, failures):
                await image_volumes.warn_of_unmounted(releases, publication.draft)
                count = len(awaited)
                click.echo(f"{count} object{' is' if count == 1 else 's are'} ready", err=True)

    async def prepare(self) -> Drafter:
        """Check the project and build its images, and return what drafts its release."""
        cluster, options = self._cluster, self._options
        with tolerating(Reason.FORBIDDEN):
            self._nodes = (await self._client.list("nodes")).objects
        live = await cluster.objects()
        target = ConvertOptions(
            cluster.namespace,
            self._shares_files(),
            TOOLS_IMAGE,
            has_pool=await has_pool(self._client),
            keeps_bind_claims=options.bind_mounts != "host",
            rolls_back=options.is_deploy or self._has_release_command(),
            start_s=options.start_s,
        )
        first = self._convert(await self._with_live_settings(target, live))
        await self._check(first)
        await host_paths.check_single_writer(cluster, first, _trees(live).values())
        if steps.backup_steps(self._project, self._selected) and not options.is_dry_run:
            with located("x-holdfast.backup"):
                await team_backups.require_offer(self._client, cluster.namespace)
        self._check_nodes("--bind-node", options.bind_nodes)
        built = await self._builds(live)
        target = replace(target, builds=built, images={name: built[name].image for name in built})
        if not options.is_dry_run:
            await self._create_namespace()
            users, nodes = await self._users(target), await self._bind_nodes(first)
            target = replace(target, users=users, nodes=nodes)
            await self._extend_applyset(first)
        commit = await commits.describe(self._project.directory)
        return lambda _history: self._draft(target, commit)

    async def wait_until_started(self) -> None:
        """Wait until the current revision of each service has started a container.

        Raises ApiError if one cannot start, or after the timeout.
        """
        pending: dict[str, str] = {}
        try:
            async with StatusLine("starting") as progress, asyncio.timeout(self._options.timeout_s):
                while pending := await self._not_started():
                    progress.text(f"starting {', '.join(pending)}")
                    await asyncio.sleep(2 * POLL_S)
        except TimeoutError:
            reference = next(iter(pending.values()), "")
            hint = f"see `holdfast why {reference} -n {self._cluster.namespace}`"
            raise ApiError(Reason.TIMEOUT, f"{', '.join(pending)} did not start: {hint}") from None

    async def _not_started(self) -> dict[str, str]:
        """Return the workload of each service that has yet to start."""
        selected = {names.label_value(name) for name in self._selected}
        workloads = [
            ProjectObject(kind, message)
            for kind in ("Deployment", "Job")
            for message in await self._cluster.labelled(inventory.RESOURCES[kind])
            if status.service_of(message) in selected
        ]
        replica_sets = await self._cluster.labelled("replicasets.apps")
        pods = await self._cluster.pods()
        return {
            item.service: f"{item.kind.lower()}/{item.name}"
            for item in workloads
            if not inventory.has_started(item, replica_sets, pods)
        }

    def _convert(self, target: ConvertOptions) -> ComposeConversion:
        return conversion.convert(self._project, self._selected, target, LocalFiles())

    def _has_release_command(self) -> bool:
        services = self._project.services
        return any(extension.settings_of(services[name]).release for name in self._selected)

    async def _with_live_settings(
        self, target: ConvertOptions, live: Sequence[ProjectObject]
    ) -> ConvertOptions:
        trees = _trees(live)
        return replace(
            drafts.with_live_settings(target, trees),
            servers=inventory.servers(live, await self._cluster.pods()),
            compression=inventory.compression(live),
            host_paths=() if self._options.bind_mounts == "copy" else drafts.host_paths(trees),
        )

    async def _draft(self, target: ConvertOptions, commit: str) -> ReleaseDraft:
        options, live = self._options, await self._cluster.objects()
        trees, target = _trees(live), await self._with_live_settings(target, live)
        converted = drafts.convert_project(
            self._project, self._selected, target, LocalFiles(), trees
        )
        for warning in converted.warnings:
            self._warn(warning)
        replaced = inventory.replaced(live, [*converted.objects.values()])
        # `up` starts a stopped service, and every release runs a finished one again.
        restarted = {item.name for item in replaced} | {
            item.name
            for item in live
            if item.kind == "Deployment" and not (options.is_deploy or item.message.spec.replicas)
        }
        described = [
            DescribedObject(
                each.tree, forced=("image", "replicas") if each.name in restarted else ("image",)
            )
            for each in applyset.as_members(self._cluster.applyset, _manifests(converted))
        ]
        summary = targets.DEPLOY_SUMMARY if options.is_deploy else targets.UP_SUMMARY
        settings = DraftOptions(summary, commit, True, options.force_conflicts)
        stale = self._stale(
            converted, live, drafts.draft(converted, described, (), trees, settings)
        )
        settings = settings._replace(allows_detach=options.allow_detach)
        removed = [(item.kind, item.name) for item in stale]
        draft = drafts.draft(converted, described, removed, trees, settings)
        drafts.check_orphans(draft, self._project.services)
        draft = drafts.keep_jobs(draft, self._kept_jobs(draft, live, replaced))
        doomed = [*replaced, *(item for item in stale if item not in replaced)]

        async def remove_doomed() -> None:
            await self._cluster.remove(doomed)

        return draft._replace(before_writes=remove_doomed)

    def _kept_jobs(
        self, draft: ReleaseDraft, live: Sequence[ProjectObject], replaced: Sequence[ProjectObject]
    ) -> set[str]:
        """Return the Jobs that still run, or that a `deploy` without changes need not repeat."""
        jobs = [item for item in live if item.kind == "Job"]
        running = {item.name for item in jobs if item not in replaced}
        digests = {
            each.name: objects.annotations_of(each.after).get(names.DIGEST_ANNOTATION)
            for each in draft.changes
            if each.kind == "Job" and each.after is not None
        }
        done = {
            item.name
            for item in jobs
            if conditions.is_true(item.message.status.conditions, "Complete")
            and item.message.metadata.annotations.get(names.DIGEST_ANNOTATION)
            == digests.get(item.name)
        }
        others = drafts.keep_jobs(draft, running | done).changes
        is_idle = self._options.is_deploy and not any(map(changes.is_material, others))
        return (running | done if is_idle else running) & digests.keys()

    def _shares_files(self) -> bool:
        """Return whether to mount this machine's paths, which needs all nodes to run on it."""
        if self._options.bind_mounts != "auto":
            return self._options.bind_mounts == "host"
        return self._is_one_machine()

    def _is_one_machine(self) -> bool:
        return 0 < len(self._nodes) == len(self._local_nodes())

    def _local_nodes(self) -> list[str]:
        boot_id = BOOT_ID.read_text().strip() if BOOT_ID.exists() else None
        return sorted(n.metadata.name for n in self._nodes if n.status.nodeInfo.bootID == boot_id)

    def _check_nodes(self, key: str, nodes: Sequence[str]) -> None:
        """Raise ApiError if it is certain that none of the nodes exists."""
        if nodes and self._nodes and not any(n.metadata.name in nodes for n in self._nodes):
            hint = "name the node that has the files with --bind-node"
            raise invalid(key, f'there is no node "{nodes[0]}"; {hint}')

    async def _bind_nodes(self, draft: ComposeConversion) -> dict[str, Sequence[str]]:
        """Return the nodes of the services that bind mounts tie to some."""
        requested, local = self._options.bind_nodes, self._local_nodes()
        is_one_machine = draft.options.shares_files and self._is_one_machine()
        chooser = BindNodes(self._cluster, draft, requested, local, is_one_machine)
        chosen = await chooser.choose()
        for name in sorted(chosen.keys() & draft.services):
            key, listed = f"services.{name}.volumes", " or ".join(chosen[name])
            self._check_nodes(key, chosen[name])
            if not requested:
                hint = "if the files are on another node, pass --bind-node"
                self._warn(f"{key}: a bind mount keeps the service on {listed}; {hint}")
        return chosen

    async def _check(self, converted: ComposeConversion) -> None:
        """Raise ApiError if a name is taken, or if the namespace forbids a pod."""
        manifests = _manifests(converted)
        existing = await lookups.get_existing(self._client, (item.key for item in manifests))
        for key, message in existing.items():
            if message.metadata.labels.get(names.PROJECT_LABEL) != names.label_value(
                self._project.name
            ):
                reason = f'exists in the namespace "{key.namespace}", but not for this project'
                raise invalid("", f'{key.resource} "{key.name}" {reason}; choose another with -n')
        applyset.check_membership(self._cluster.applyset, existing)
        quiet = self._client.managed_by(self._client.manager)
        quiet.warned = None
        for manifest in manifests:
            if (template := objects.template_of(manifest.tree)) and _has_pods(manifest.tree):
                pod = {"apiVersion": "v1", "kind": "Pod", "spec": template["spec"]}
                _, message = codec.decode_object(pod | {"metadata": {"generateName": "check-"}})
                try:
                    await quiet.create("pods", message, self._cluster.namespace, dry_run=True)
                except ApiError as error:
                    if _POD_SECURITY in error.message:
                        violation = error.message[error.message.index(_POD_SECURITY) :]
                        raise invalid(manifest.source, f"it {violation}") from None

    async def _extend_applyset(self, converted: ComposeConversion) -> None:
        members = self._cluster.applyset
        recorded = applyset.recorded_scope(
            members, await applyset.read_parent(self._client, members)
        )
        scope = recorded.union(applyset.scope_of(_manifests(converted)))
        await applyset.write_parent(self._client, members, scope)

    async def _create_namespace(self) -> None:
        name = self._cluster.namespace
        _, message = codec.decode_object(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        )
        with tolerating(Reason.ALREADY_EXISTS, Reason.FORBIDDEN):
            await self._client.create("namespaces", message)

    async def _builds(self, live: Sequence[ProjectObject]) -> dict[str, ServiceBuild]:
        """Build and push what is needed, and return the build of each service that has one."""
        project, services, options = self._project, self._project.services, self._options
        previous = builds.deployed(project, live)
        built = {
            name: build
            for name, build in previous.items()
            if builds.is_current(project, name, build, no_build=options.no_build)
        }
        missing = [
            name
            for name in sorted(self._selected)
            if "build" in services[name] and not options.no_build
            if options.build or services[name].get("pull_policy") == "build" or name not in built
        ]
        if missing:
            built |= await self._build(missing, previous)
        # A service without a build can name the image that another one builds.
        by_name = {containers.image_name(project, name): built[name] for name in built}
        return {
            name: by_name[service["image"]]
            for name, service in services.items()
            if service.get("image") in by_name
        } | built

    async def _build(
        self, services: Sequence[str], previous: Mapping[str, ServiceBuild]
    ) -> dict[str, ServiceBuild]:
        """Build and push the images, or import them if the cluster keeps none."""
        from holdfast.cli.features.images import push

        project, builder = self._project, builds.find_builder(self._options.builder, services)
        for name in services:
            builds.check_context(project, name)
        if not self._options.is_dry_run:
            await self._create_namespace()
        pusher = push.ImagePusher(self._client, self._cluster.namespace)
        counts = Counter(node.status.nodeInfo.architecture for node in self._nodes)
        platforms, imports = [f"linux/{name}" for name, _ in counts.most_common() if name], True
        with tolerating(*push.UNSUPPORTED if self._nodes else ()):
            platforms, imports = await pusher.platforms(), False
        prefix, results = names.BUILT_IMAGE_PREFIX if imports else names.PUSHED_IMAGE_PREFIX, {}
        async with contextlib.AsyncExitStack() as stack:
            finished: list[tuple[object, publisher.FinishedBuild]] = []
            for name in services:
                platform = builds.choose_platform(platforms, previous.get(name))
                repository = prefix + names.object_name(project.name, name)
                # Web, workers and tasks often share a build. An imported archive has only one name.
                inputs = (
                    project.services[name]["build"],
                    project.services[name].get("platform"),
                    platform,
                )
                built = next(
                    (each for key, each in finished if key == inputs and not imports), None
                )
                with located(f"services.{name}.build"):
                    if built is None:
                        request = builds.request_of(
                            builder, project, name, platform, self._options.private_files
                        )
                        building = publisher.build(
                            builder, request, repository, for_import=imports, pusher=pusher
                        )
                        finished.append(
                            (inputs, built := await stack.enter_async_context(building))
                        )
                    built = built._replace(image=f"{repository}:{built.image.rpartition(':')[2]}")
                    await self._store(built, None if imports else pusher)
                # Where all nodes are alike, a new node selector would only replace the pods.
                chosen = platform.removeprefix("linux/") if len(platforms) > 1 else ""
                architecture = containers.architecture_of(project.services[name]) or chosen
                results[name] = builds.result_of(
                    built, containers.image_name(project, name), architecture
                )
        return results

    async def _store(self, built: publisher.FinishedBuild, pusher: ImagePusher | None) -> None:
        if self._options.is_dry_run:
            return
        if pusher is None:
            await self._import(built)
        else:
            click.echo(await built.push(pusher))

    async def _import(self, built: publisher.FinishedBuild) -> None:
        nodes = [node.metadata.name for node in self._nodes]
        failed = await image.import_everywhere(self._client, built.image, built.path, nodes)
        if failed == len(nodes):
            raise invalid("", "no node has imported the image")

    async def _users(self, target: ConvertOptions) -> dict[str, str]:
        return {
            name: await self._look_up_user(name, target)
            for name in self._selected
            if containers.has_named_user(self._project.services[name])
        }

    async def _look_up_user(self, name: str, target: ConvertOptions) -> str:
        """Return a service's `user` as "UID:GID", which a short-lived pod reads from its image."""
        user, namespace = self._project.services[name]["user"], self._cluster.namespace
        reference = target.images.get(name) or containers.image_name(self._project, name)
        _, message = codec.decode_object(_lookup_pod(name, reference, user))
        pod = await self._client.create("pods", message, namespace)
        try:
            async with StatusLine(f"looking up {user}"), asyncio.timeout(self._options.timeout_s):
                while not status.has_finished(pod) and not status.start_failure(pod):
                    await asyncio.sleep(POLL_S)
                    pod = await self._client.get("pods", pod.metadata.name, namespace)
        except TimeoutError:
            raise invalid(f"services.{name}.user", "the pod that looks it up did not run") from None
        finally:
            await self._client.delete("pods", pod.metadata.name, namespace)
        ids = "".join(
            item.state.terminated.message for item in pod.status.containerStatuses
        ).strip()
        if not re.fullmatch(r"[0-9]+:[0-9]+", ids):
            reason = status.start_failure(pod) or f'the image {reference} has no "{user}"'
            raise invalid(f"services.{name}.user", reason)
        return ids

    def _stale(
        self, converted: ComposeConversion, live: Sequence[ProjectObject], draft: ReleaseDraft
    ) -> list[ProjectObject]:
        """Return the objects that nothing needs once the draft is released."""
        known = {names.label_value(name) for name in self._project.services}
        orphans = {item.service for item in live if item.is_workload} - known
        services = {names.label_value(name) for name in self._selected}
        if self._options.remove_orphans:
            services |= orphans
        elif orphans:
            listed = ", ".join(sorted(orphans))
            self._warn(f"the files no longer have {listed}; remove with --remove-orphans")
        released = [
            ProjectObject(each.kind, objects.message_of(each.after))
            for each in draft.changes
            if each.after is not None
        ]
        others = [item for item in live if (item.kind, item.name) not in converted.objects]
        doomed = inventory.removable([*released, *others], services, kept=converted.objects)
        # `app host add --redirect` makes an Ingress that no file describes.
        described = {
            key
            for key, tree in draft.live.items()
            if objects.DESCRIBED in objects.annotations_of(tree)
        }
        added = {
            ("Ingress", names.redirects_ingress(name)) for _, name in converted.objects
        } - described
        return [item for item in doomed if (item.kind, item.name) not in added]


async def has_pool(client: Client) -> bool:
    """Return whether the cluster has the storage class of replicated volumes."""
    with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
        storage_class = await client.get(claims.CLASSES, replicated.CLASS)
        return storage_class.provisioner == replicated.DRIVER
    return False


def _trees(live: Sequence[ProjectObject]) -> dict[ObjectName, Tree]:
    return {(item.kind, item.name): objects.tree_of(item.message) for item in live}


def _has_pods(workload: Tree) -> bool:
    return bool(workload["spec"].get("replicas", 1))


def _manifests(converted: ComposeConversion) -> list[ObjectManifest]:
    manifests = []
    for tree in converted.objects.values():
        service = tree["metadata"]["labels"].get(names.SERVICE_LABEL)
        source = f"services.{service}" if service else converted.project.source
        kind, message = codec.decode_object(tree)
        manifests.append(ObjectManifest(kind, message, tree, source))
    return manifests


def _lookup_pod(service: str, reference: str, user: str) -> Tree:
    busybox = f"{volumes.TOOLS_DIRECTORY}/busybox"
    name, _, group = containers.escape(user).partition(":")
    container = {
        "name": "lookup",
        "image": reference,
        "imagePullPolicy": "IfNotPresent",
        "command": [busybox, "sh", "-c", _LOOKUP_SCRIPT, "sh", name, group],
        "env": [{"name": "TOOLS", "value": busybox}],
        "volumeMounts": [{"name": "tools", "mountPath": volumes.TOOLS_DIRECTORY}],
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"generateName": names.object_name(service, "user") + "-"},
        "spec": {
            "restartPolicy": "Never",
            "automountServiceAccountToken": False,
            "initContainers": [volumes.tools_container(TOOLS_IMAGE)],
            "containers": [container],
            "volumes": [{"name": "tools", "emptyDir": {}}],
        },
    }
