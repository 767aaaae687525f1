"""Decide what each bind mount of a project becomes.

A path outside the project is the node's. So is one inside it, if the nodes see this machine's
files. Otherwise a read-only path is deployed with each release, and a writable folder is a volume
that gets the project's files once. Docker's mount is both, so a path with files must say which
one it is. Mounts whose sources nest show the same files.

Data stays where an earlier release has put it, on whichever machine that was requested (I20).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import posixpath
import re
import stat
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationSpec,
    ApplicationVolume,
    ServiceMount,
)
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import node_files
from holdfast.api.objects.pods.volume_fills import SEEDED_PATH
from holdfast.applications.compose import folders, private_keys
from holdfast.applications.compose.folders import FolderEntry, FolderScan, PackedFolder
from holdfast.applications.compose.loader import COPY_BYTES_MAX, COPY_ENTRIES_MAX
from holdfast.applications.compose.projects import OWNER
from holdfast.applications.model import descriptions, names, promoted_files
from holdfast.applications.model.descriptions import VolumeOrigin
from holdfast.system.text import phrases
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.compose.reading import ProjectReading, ServiceReading, Tree

_PRIVATE_PATH = re.compile(r"\.(env|key)\b|secret|passw|credential|token", re.IGNORECASE)
_PROPAGATIONS = {"shared": "Bidirectional", "slave": "HostToContainer"}
_RANDOM_DEVICES = {"/dev/random", "/dev/urandom"}
_NAMED_MAX = 5
_UNDECIDED = "could be code, configuration or data"
_ONCE = "for a volume that gets it once and keeps what is written"
_OF_A_VOLUME = "--allow-detach", "to keep the volume as it is"


class BindMount(NamedTuple):
    """A bind mount of a service."""

    service: str
    source: str
    target: str
    folder: PurePosixPath | None
    """The source relative to the project, or None if it is outside."""
    read_only: bool | None
    """None if the file has neither `ro` nor `rw`."""
    settings: Tree
    """Its `bind` in the long form."""

    @property
    def creates(self) -> bool:
        """Whether a missing source stands for an empty directory."""
        return bool(self.settings.get("create_host_path", True))


def bind_of(project: ComposeProject, service: str, mount: Tree) -> BindMount | None:
    """Return an entry of `volumes` if it is a bind mount, or a volume that is declared as one."""
    source, read_only = mount.get("source"), mount.get("read_only")
    if (
        not read_only
        and (mount.get(OWNER, service), mount["target"]) in project.remarks.writable_mounts
    ):
        read_only = False
    if mount["type"] == "volume" and source:
        declared = project.model["volumes"][source]
        driver = declared.get("driver_opts", {})
        flags = driver.get("o", "").split(",")
        is_local = declared.get("driver", "local") == "local" and not declared.get("external")
        if not (is_local and "bind" in flags and "device" in driver):
            return None
        source, read_only = driver["device"], "ro" in flags or bool(read_only)
    elif mount["type"] != "bind":
        return None
    source = posixpath.normpath(str(source))
    folder = _below(source, project.directory)
    return BindMount(service, source, mount["target"], folder, read_only, mount.get("bind", {}))


class BindMounts:
    """Describes the bind mounts of a project, whose meanings depend on each other."""

    def __init__(self, reading: ProjectReading) -> None:
        self._reading, self._options, self._files = reading, reading.options, reading.files
        project, self._previous = reading.project, reading.options.previous or ApplicationSpec()
        self._earlier_volumes = {volume.name: volume for volume in self._previous.volumes}
        self._earlier_mounts = {
            (service.name, mount.path): mount
            for service in self._previous.services
            for mount in service.mounts
        }
        # A path means the same whichever services a command selects.
        known = {*project.select(), *reading.services, *(s.name for s in self._previous.services)}
        self._inside = [
            (bind.folder, bind)
            for name in sorted(known & project.services.keys())
            for mount in project.mounts_of(name)
            if (bind := bind_of(project, name, mount)) and bind.folder is not None
        ]
        self._writers: dict[PurePosixPath, list[BindMount]] = {}
        for folder, bind in self._inside:
            if self._asks_to_write(bind):
                self._writers.setdefault(folder, []).append(bind)
        self._on_nodes = dict(self._find_data_on_nodes())
        """The node's path of each folder into which a service may have written there."""
        self._volumes: dict[PurePosixPath, ApplicationVolume] = {}

    def describe(self, service: ServiceReading, bind: BindMount) -> None:
        """Add a mount to a service, with the volume or the files that it refers to."""
        options, source = self._options, bind.source
        if bind.folder is None and (volume := self._home_volume(bind)):
            reason = f'is not on the nodes, so the volume "{volume.name}" replaces it'
            service.warn("volumes", f"{volume.folder} {reason}")
            mount = self._volume_mount(bind, volume)
            self._reading.add_volume(volume.folder, volume)
            service.add_mount(mount)
        elif options.policy.is_confined and {source, bind.target} <= _RANDOM_DEVICES:
            return  # Every container has both, and they are alike.
        elif bind.folder is None:
            if self._depends_on_clone(bind):
                service.refuse(
                    "volumes",
                    f"{source} is outside the project, so its files would not be deployed. Move it"
                    " into the project, or write the absolute path that it has on the node",
                )
            elif not (options.shares_files or node_files.is_public(source)):
                reason = f"is outside the project, so the node's own {source} is mounted"
                service.warn("volumes", f"{source} {reason}")
            self._mount_node_path(service, bind, source)
        elif options.pack is None and not options.shares_files:
            self._describe_portable(service, bind, bind.folder)
        else:
            try:
                self._describe_inside(service, bind, bind.folder)
            except ValueError as error:
                service.refuse("volumes", f"{_shown(bind.folder)} {error}")

    def _depends_on_clone(self, bind: BindMount) -> bool:
        """Return whether a path like ../shared would newly stand for a node's path (I23)."""
        is_relative = bind.source in self._reading.project.remarks.relative_paths
        is_new = names.host_volume(bind.source) not in self._earlier_volumes
        is_sent = self._options.pack is not None and not self._options.shares_files
        return is_relative and is_new and is_sent

    def _home_volume(self, bind: BindMount) -> ApplicationVolume | None:
        """Return the volume of a folder like ~/.app, which a confined namespace cannot mount.

        It must be new: empty here, where `~` is, and never mounted from a node.
        """
        project = self._reading.project
        written = project.remarks.home_paths.get(bind.source, "")
        if not written.startswith("~/") or ".." in written:
            return None
        name = names.object_name(project.name, "home", written[2:], names.digest(written))
        volume = ApplicationVolume(name=name, origin=VolumeOrigin.FOLDER, folder=written)
        if name in self._options.claims:
            return volume
        earlier = self._earlier_mounts.get((bind.service, bind.target), ServiceMount())
        was_on_node = self._earlier_volumes.get(earlier.volume, volume).HasField("hostPath")
        others = project.remarks.home_paths.keys() - {bind.source}
        is_nested = any(_below(bind.source, each) or _below(each, bind.source) for each in others)
        if was_on_node or is_nested or bind.read_only or not bind.creates:
            return None
        with contextlib.suppress(ValueError):
            home = bind.source.removesuffix(written[1:])
            if (
                self._options.policy.is_confined
                and not self._files.scan(bind.source, home).has_files
            ):
                return volume
        return None

    def _describe_portable(
        self, service: ServiceReading, bind: BindMount, folder: PurePosixPath
    ) -> None:
        """Describe a path for `convert`, whose output cannot bring images along."""
        try:
            entries = self._files.scan(bind.source, self._reading.project.directory).entries
        except ValueError:
            entries = None
        if entries is None or not _is_small(entries):
            reason = f"is too large or has special files, so the node's own {bind.source}"
            service.warn("volumes", f"{bind.source} {reason} is mounted")
            # An empty directory would hide that the files are missing.
            settings = bind.settings | {"create_host_path": False}
            self._mount_node_path(service, bind._replace(settings=settings), bind.source)
        elif any(stat.S_ISREG(each.mode) for each in entries):
            if not bind.read_only:
                reason = "is copied into the cluster, and is read-only there"
                service.warn("volumes", f"{bind.source} {reason}")
            points = self._mount_points(service, bind)
            entries = folders.with_mount_points(entries, points)
            service.add_mount(self._files_mount(service, bind, folder, entries))
        else:
            volume = self._new_volume(folder, is_seeded=False)
            reason = f'has no files, so the volume "{volume.name}" replaces it'
            service.warn("volumes", f"{bind.source} {reason}")
            self._mount_volume(service, bind, volume, folder)

    def _describe_inside(
        self, service: ServiceReading, bind: BindMount, folder: PurePosixPath
    ) -> None:
        """Raises ValueError, with the rest of a sentence about the folder."""
        earlier = self._earlier_mounts.get((bind.service, bind.target), ServiceMount())
        root = self._root_of(folder) if self._is_written(bind, folder) else None
        # An existing volume may never have got the files that were deployed at this path.
        if root is not None and _is_deployed(earlier) and not self._asks_to_write(bind):
            root = None if self._is_stored(root) else root
        if root is None and self._keeps_storage(folder, earlier):
            root = self._root_of(folder)
        if self._options.shares_files and (root is None or not self._claim_of(root)):
            has_data = bool(self._writers.keys() & _lineage(folder)) or folder in self._on_nodes
            self._mount_node_path(service, bind, bind.source, folder if has_data else None)
        elif root is None:
            self._deploy(service, bind, folder, earlier)
        else:
            if _is_deployed(earlier) and not self._is_stored(root):
                self._require(self._scan(folder))
            self._mount_stored(service, bind, folder, root)

    def _asks_to_write(self, bind: BindMount) -> bool:
        """Return whether a bind mount is meant to be written to.

        A single file becomes a volume only with an explicit `rw`.
        """
        if bind.read_only is None:
            return not (self._files.is_file(bind.source) or self._promoted_files(bind))
        return not bind.read_only

    def _promoted_files(self, bind: BindMount) -> tuple[ServiceMount, dict[str, bytes]] | None:
        if (source := self._options.promoted) is None:
            return None
        return promoted_files.deployed_files(source, bind.service, bind.target, str(bind.folder))

    def _promoted_volume(self, root: PurePosixPath) -> ApplicationVolume | None:
        volumes = self._options.promoted.spec.volumes if self._options.promoted else ()
        found = (v for v in volumes if v.origin == VolumeOrigin.FOLDER and v.folder == str(root))
        return next(found, None)

    def _is_written(self, bind: BindMount, folder: PurePosixPath) -> bool:
        """Return whether a service can write to a mount's source, through any of its mounts."""
        if folder in self._writers:
            return True
        is_private = bind.source in self._options.private_files
        if self._files.is_file(bind.source) and (bind.read_only or is_private):
            return False
        return any(
            not self._is_masked(writer, PurePosixPath(writer.target, folder.relative_to(outer)))
            for outer in folder.parents
            for writer in self._writers.get(outer, ())
        )

    def _is_masked(self, writer: BindMount, path: PurePosixPath) -> bool:
        """Return whether a read-only mount keeps a writer from a path below its target."""
        mounts = self._reading.project.mounts_of(writer.service)
        targets = (each["target"] for each in mounts if each.get("read_only"))
        return any(path.is_relative_to(t) and _below(t, writer.target) for t in targets)

    def _keeps_storage(self, folder: PurePosixPath, earlier: ServiceMount) -> bool:
        """Return whether a path that nothing writes to still shows what was written there."""
        if self._node_path_of(folder):
            return True
        is_stored = earlier.volume and self._is_stored(self._root_of(folder))
        return bool(is_stored) and not self._has_files(folder)

    def _has_files(self, folder: PurePosixPath) -> bool:
        """Return whether a folder has files here that could be deployed."""
        source, directory = self._source_of(folder), self._reading.project.directory
        try:
            return self._files.scan(source, directory).has_files
        except ValueError:
            return False

    def _root_of(self, folder: PurePosixPath) -> PurePosixPath:
        """Return the folder whose volume, or whose path on a node, has a folder's data."""
        if self._source_of(folder) in self._options.private_files:  # No other seed has it.
            return folder
        lineage = _lineage(folder)
        written = (each for each in reversed(lineage) if each in self._writers)
        return next(filter(self._is_stored, lineage), next(written, folder))

    def _is_stored(self, folder: PurePosixPath) -> bool:
        return bool(self._node_path_of(folder) or self._claim_of(folder))

    def _node_path_of(self, folder: PurePosixPath) -> str:
        return "" if self._options.leaves_nodes else self._on_nodes.get(folder, "")

    def _claim_of(self, folder: PurePosixPath) -> str:
        """Return the existing claim of a folder, unless the folder has moved to a node since."""
        project = self._reading.project.name
        both = (names.folder_volume(project, str(folder), is_seeded=each) for each in (True, False))
        claim = next((name for name in both if name in self._options.claims), "")
        return "" if self._node_path_of(folder) else claim

    def _find_data_on_nodes(self) -> Iterator[tuple[PurePosixPath, str]]:
        project, writers = self._reading.project, descriptions.volume_writers(self._previous)
        volumes = [each for each in self._previous.volumes if each.HasField("hostPath")]
        written = {each.name: each.hostPath.path for each in volumes if writers[each.name]}
        for path in (*self._options.host_paths, *written.values()):
            if (folder := _below(path, project.directory)) is not None:
                yield folder, path
        # A release from before Holdfast recorded folders may have come from another directory.
        by_target: dict[str, list[tuple[str, str]]] = {}
        for (name, target), mount in self._earlier_mounts.items():
            if mount.volume in written and not self._earlier_volumes[mount.volume].folder:
                by_target.setdefault(target, []).append((name, written[mount.volume]))
        for folder, bind in self._inside:
            for name, path in by_target.get(bind.target, ()):
                is_same = name == bind.service or name not in project.services
                if is_same and _ends_with(path, folder):
                    yield folder, path
        yield from ((PurePosixPath(v.folder), v.hostPath.path) for v in volumes if v.folder)

    def _mount_stored(
        self, service: ServiceReading, bind: BindMount, folder: PurePosixPath, root: PurePosixPath
    ) -> None:
        if path := self._node_path_of(root):
            if path != self._source_of(root) and self._has_files(root):
                problem = f"stays the node's {path}, so the files here would not be deployed"
                self._require_mode(bind, root, problem, "--bind-mounts copy", "to leave it there")
            service.warn(
                "volumes",
                f"{_shown(root)} stays the node's {path}, where an earlier release may have data,"
                " so its files are not deployed. To end that, add --bind-mounts copy",
            )
            path = str(PurePosixPath(path, folder.relative_to(root)))
            self._mount_node_path(service, bind, path, folder)
            return
        if root not in self._volumes:
            self._volumes[root] = self._volume_for(service, bind, root)
        volume = self._volumes[root]
        self._mount_volume(service, bind, volume, folder)
        # A service that had the outer volume alone may have written below the inner one's path.
        earlier = self._earlier_mounts.get((bind.service, bind.target), ServiceMount())
        self._mount_inner(service, bind, folder, may_hide=earlier.volume != volume.name)

    def _inner_roots(self, folder: PurePosixPath) -> list[PurePosixPath]:
        """Return the folders below one whose data is somewhere else than the rest of its files."""
        roots = {self._root_of(each) for each in self._writers if folder in each.parents}
        if self._writers.keys() & _lineage(folder):
            earlier = (PurePosixPath(each.folder) for each in self._previous.volumes if each.folder)
            roots.update(filter(self._is_stored, (*earlier, *self._on_nodes)))
        return sorted(each for each in roots if folder in each.parents)

    def _mount_inner(
        self, service: ServiceReading, bind: BindMount, folder: PurePosixPath, *, may_hide: bool
    ) -> None:
        """Mount the data of inner folders where a service sees it on one machine."""
        mounts = self._reading.project.mounts_of(service.name)
        others = {each["target"] for each in mounts} - {bind.target}
        for inner in self._inner_roots(folder):
            target = PurePosixPath(bind.target, inner.relative_to(folder))
            if any(target.is_relative_to(t) and _below(t, bind.target) for t in others):
                continue
            if may_hide or (bind.service, str(target)) in self._earlier_mounts:
                source = self._source_of(inner)
                nested = BindMount(bind.service, source, str(target), inner, bind.read_only, {})
                self._mount_stored(service, nested, inner, inner)

    def _volume_for(
        self, service: ServiceReading, bind: BindMount, root: PurePosixPath
    ) -> ApplicationVolume:
        promoted = self._promoted_volume(root)
        if not (claim := self._claim_of(root)):
            self._check_move(service, root)
            if promoted is not None and not self._on_nodes:
                volume = self._new_volume(root, is_seeded=bool(promoted.seed))
                volume.MergeFrom(
                    ApplicationVolume(seed=promoted.seed or None, size=promoted.size or None)
                )
                return volume
            scan = self._scan(root, self._inner_roots(root), is_seed=True)
            if root == bind.folder and not bind.creates:
                self._require(scan)
            volume = self._new_volume(root, is_seeded=scan.has_files)
            if scan.has_files:
                self._seed(service, bind, volume, scan)
            return volume
        volume = self._new_volume(root, is_seeded=False)
        is_seeded, volume.name = claim != volume.name, claim
        earlier = self._earlier_volumes.get(claim)
        if earlier is not None and earlier.seed:
            volume.seed = earlier.seed
        if promoted is None:
            self._compare_seed(service, bind, volume, is_seeded=is_seeded)
        elif is_seeded and promoted.seed and not volume.seed:
            volume.seed = promoted.seed
        return volume

    def _compare_seed(
        self,
        service: ServiceReading,
        bind: BindMount,
        volume: ApplicationVolume,
        *,
        is_seeded: bool,
    ) -> None:
        """Compare the files here with those that an existing volume has got."""
        root, claim = PurePosixPath(volume.folder), volume.name
        try:
            scan = self._scan(root, self._inner_roots(root), is_seed=True)
        except ValueError as error:  # Only a mount that may be code depends on the files.
            if volume.seed:
                self._require_mode(bind, root, f"has changed, and {error}", *_OF_A_VOLUME)
            return
        if not scan.has_files or self._options.pack is None:
            return
        if is_seeded and not volume.seed:  # Its release may have been taken back before it ran.
            self._seed(service, bind, volume, scan)
        elif scan.contents and not folders.has_same_files(volume.seed, scan.entries):
            problem = f'has changes, which its volume "{claim}" would not get'
            self._require_mode(bind, root, problem, *_OF_A_VOLUME)
            service.warn(
                "volumes",
                f"the changes in {_shown(root)} are not deployed, because it is writable, and the"
                f' volume "{claim}" keeps its own files. To deploy them with each release instead,'
                " give all its mounts :ro",
            )

    def _new_volume(self, folder: PurePosixPath, *, is_seeded: bool) -> ApplicationVolume:
        name = names.folder_volume(self._reading.project.name, str(folder), is_seeded=is_seeded)
        return ApplicationVolume(name=name, origin=VolumeOrigin.FOLDER, folder=str(folder))

    def _require_mode(
        self, bind: BindMount, root: PurePosixPath, problem: str, flag: str = "", kept: str = _ONCE
    ) -> bool:
        """Return whether a mount that writes to a folder says `rw`. If not, refuse them all.

        `flag` is what a deploy needs after a change to `ro`, and `kept` says what `rw` does.
        """
        writers = self._writers.get(root, [bind])
        if any(each.read_only is not None for each in writers):
            return True
        for each in writers:
            line = f"./{each.folder}:{each.target}".replace("./.:", ".:")
            once = f" (add {flag} once)" if flag else ""
            self._reading.refuse(
                f"services.{each.service}.volumes",
                f"{_shown(root)} {problem}. Write `{line}:ro` to deploy it with each"
                f" release{once}, or `{line}:rw` {kept}",
            )
        return False

    def _seed_of(
        self, bind: BindMount, root: PurePosixPath, scan: FolderScan
    ) -> Sequence[FolderEntry]:
        """Return a new volume's files, as every clone has them (I23). Raises ValueError."""
        entries, source = scan.entries, self._source_of(root)
        if self._options.leaves_nodes:
            return entries
        if scan.contents and not self._require_mode(bind, root, _UNDECIDED):
            return entries
        untracked = {*self._files.untracked(source)}
        if own := [name for path in scan.contents if (name := path or root.name) in untracked]:
            raise ValueError(
                f"would fill its new volume with {printable(phrases.join_first(own, _NAMED_MAX))},"
                " which Git does not track. To send this machine's data, add --bind-mounts copy."
                " To start without it, mount a named volume instead"
            )
        if not self._files.is_tracked(source):  # There is no commit, only these files.
            return entries
        keys = private_keys.find(self._files, source, entries)
        private_keys.check(self._files, source, entries, keys, ServiceMount())
        return folders.readable(entries)

    def _seed(
        self, service: ServiceReading, bind: BindMount, volume: ApplicationVolume, scan: FolderScan
    ) -> None:
        root = PurePosixPath(volume.folder)
        entries = self._seed_of(bind, root, scan)
        self._report_left_out(service, root, scan)
        volume.seed = self._pack(root, folders.writable(entries), SEEDED_PATH)
        if (size_gib := sum(each.size_bytes for each in scan.entries) >> 29) > 0:
            volume.size = f"{size_gib + 1}Gi"

    def _check_move(self, service: ServiceReading, root: PurePosixPath) -> None:
        """Raise ValueError unless the files here are the data that a node has for a new volume."""
        for folder, path in self._on_nodes.items():
            is_moved = folder.is_relative_to(root) or root.is_relative_to(folder)
            if not (is_moved and self._options.leaves_nodes) or self._claim_of(folder):
                continue
            if path != self._source_of(folder):
                raise ValueError(
                    f"has its data in the node's {path}, so run the command in that copy of the"
                    " project to move it"
                )
            if self._options.host_paths.get(path):
                raise ValueError("cannot move while a service writes to it: `compose down` first")
            reason = f"gets the files that are here, and the node's {path} is no longer used"
            service.warn("volumes", f"the volume of {_shown(root)} {reason}")

    def _deploy(
        self, service: ServiceReading, bind: BindMount, folder: PurePosixPath, earlier: ServiceMount
    ) -> None:
        """Mount the project's files as they are now."""
        path = self._earlier_volumes.get(earlier.volume, ApplicationVolume()).hostPath.path
        if found := self._promoted_files(bind):
            service.add_mount(copy_of(found[0]))
            service.values.files.update(found[1])
            self._mount_inner(service, bind, folder, may_hide=True)
            return
        may_stay = path and _ends_with(path, folder) and not self._options.leaves_nodes
        inner = self._inner_roots(folder)
        try:
            scan = self._scan(folder, inner)
            if may_stay and not scan.has_files:
                raise ValueError("has no files here")
        except ValueError as error:
            if not may_stay:
                raise
            service.warn("volumes", f"{_shown(folder)} stays the node's {path}, as it {error}")
            self._mount_node_path(service, bind, path)
            return
        if _is_deployed(earlier) or not bind.creates:
            self._require(scan)
        if not scan.entries:
            service.warn("volumes", f"{_shown(folder)} does not exist, so it is an empty directory")
        is_exact = earlier.exact or not (earlier.files or _is_deployed(earlier))
        if bind.read_only is None and is_exact:
            self._require_mode(bind, folder, _UNDECIDED)
        elif not bind.read_only:
            advice = f"add :ro, or :rw {_ONCE}"
            service.warn("volumes", f"the file {_shown(folder)} is deployed read-only; {advice}")
        self._report_left_out(service, folder, scan)
        points = self._mount_points(service, bind)
        entries = folders.readable(folders.with_mount_points(scan.entries, points))
        visible = [each for each in scan.entries if each.path not in points]
        keys = self._keys_among(service, bind, folder, visible, earlier, is_exact=is_exact)
        if keys and (not _is_small(entries) or len({each.owner for each in keys}) > 1):
            raise ValueError(
                f"{private_keys.describe(keys[0])}, which this folder cannot keep. Give it a mount"
                " of its own, or run `chmod a+r` on it"
            )
        if _is_small(entries):
            mount = self._files_mount(service, bind, folder, entries, keys)
        else:
            root = "" if stat.S_ISDIR(entries[0].mode) else SEEDED_PATH
            mount = ServiceMount(path=bind.target, readOnly=True, subPath=root or None)
            mount.folder = str(folder)
            mount.source.image.reference = self._pack(folder, entries, root)
        if is_exact:
            mount.exact = True
        service.add_mount(mount)
        self._mount_inner(service, bind, folder, may_hide=True)

    def _keys_among(
        self,
        service: ServiceReading,
        bind: BindMount,
        folder: PurePosixPath,
        entries: Sequence[FolderEntry],
        earlier: ServiceMount,
        *,
        is_exact: bool,
    ) -> list[FolderEntry]:
        """Return the files that keep their modes, and name the new ones. Raises ValueError."""
        keys = private_keys.find(self._files, bind.source, entries)
        if is_exact:
            private_keys.check(self._files, bind.source, entries, keys, earlier)
            result = "so other users cannot read it in the container"
        else:
            result = f"but stays readable for all. To change that, {private_keys.REMEDY}"
        closed = private_keys.closed_paths(earlier)
        for key in [each for each in keys if each.path not in closed][:_NAMED_MAX]:
            service.warn("volumes", f"{_shown(folder)} {private_keys.describe(key)}, {result}")
        return keys if is_exact else []

    def _scan(
        self, folder: PurePosixPath, inner: Sequence[PurePosixPath] = (), *, is_seed: bool = False
    ) -> FolderScan:
        """Return a folder's files, with mount points for the `inner` ones. Raises ValueError."""
        source, directory = self._source_of(folder), self._reading.project.directory
        points = {
            str(each.relative_to(folder)): self._files.is_file(self._source_of(each))
            for each in inner
        }
        scan = self._files.scan(
            source, directory, self._options.private_files, (*points,), follows_links=not is_seed
        )
        if points:
            return scan._replace(entries=folders.with_mount_points(scan.entries, points))
        return scan

    @staticmethod
    def _require(scan: FolderScan) -> None:
        if not scan.entries:
            raise ValueError("does not exist here: copy it here, or create it if it is to be empty")

    @staticmethod
    def _report_left_out(service: ServiceReading, folder: PurePosixPath, scan: FolderScan) -> None:
        if scan.left_out:
            listed = printable(phrases.join_first(scan.left_out, _NAMED_MAX))
            advice = "to deploy such a file, give it a mount of its own"
            reason = f"is deployed without {listed}, which may hold secrets; {advice}"
            service.warn("volumes", f"{_shown(folder)} {reason}")

    def _pack(self, folder: PurePosixPath, entries: Sequence[FolderEntry], root: str) -> str:
        assert self._options.pack is not None
        name = names.object_name(self._reading.project.name, "files", str(folder))
        return self._options.pack(PackedFolder(name, self._source_of(folder), entries, root))

    def _source_of(self, folder: PurePosixPath) -> str:
        return str(PurePosixPath(self._reading.project.directory, folder))

    def _mount_points(self, service: ServiceReading, bind: BindMount) -> Mapping[str, bool]:
        """Return whether a file is mounted, for each of a service's other mounts below this one."""
        model = service.model
        targets = {
            each["target"]: each["type"] == "bind" and self._files.is_file(each["source"])
            for each in self._reading.project.mounts_of(service.name)
        }
        targets |= {each.partition(":")[0]: False for each in model.get("tmpfs", ())}
        for section, base in (("secrets", "/run/secrets"), ("configs", "/")):
            for each in model.get(section, ()):
                targets[posixpath.join(base, str(each.get("target", each["source"])))] = True
        below = {_below(target, bind.target): is_file for target, is_file in targets.items()}
        return {str(path): is_file for path, is_file in below.items() if path and path.parts}

    def _files_mount(
        self,
        service: ServiceReading,
        bind: BindMount,
        folder: PurePosixPath,
        entries: Sequence[FolderEntry],
        keys: Sequence[FolderEntry] = (),
    ) -> ServiceMount:
        """Store a few small files for a Secret, which cannot hold an empty directory."""
        files: dict[str, tuple[bytes, int]] = {}
        parents = {posixpath.dirname(each.path) for each in entries if each.path}
        for each in folders.readable(entries):
            if stat.S_ISREG(each.mode):
                path = posixpath.normpath(posixpath.join(bind.source, each.path))
                files[each.path] = self._files.read(path) if each.content else b"", each.mode
            elif each.path not in parents:
                files[posixpath.join(each.path, ".keep")] = b"", 0o644
        files |= {each.path: (files[each.path][0], each.mode) for each in keys}
        is_secret = keys or any(
            b"PRIVATE KEY" in data or _PRIVATE_PATH.search(f"{folder}/{path}")
            for path, (data, _) in files.items()
        )
        mount = ServiceMount(path=bind.target, readOnly=True, plain=None if is_secret else True)
        mount.folder = str(folder)
        if options := keys and private_keys.options_for(keys[0]):
            mount.options = options
        for path, (data, mode) in files.items():
            name = names.file_key(path or posixpath.basename(bind.source))
            key = f"{names.digest(bind.target)}/{name}"
            mount.files.add(path=path or None, key=key, mode=stat.S_IMODE(mode))
            service.values.files[key] = data
        return mount

    def _mount_volume(
        self,
        service: ServiceReading,
        bind: BindMount,
        volume: ApplicationVolume,
        folder: PurePosixPath,
    ) -> None:
        plain = names.folder_volume(self._reading.project.name, volume.folder, is_seeded=False)
        base = "" if volume.name == plain else SEEDED_PATH
        path = PurePosixPath(base, folder.relative_to(volume.folder))
        mount = self._volume_mount(bind, volume)
        self._reading.add_volume(f"./{volume.folder}", volume)
        if path.parts:
            mount.subPath = str(path)
        service.add_mount(mount)

    def _volume_mount(self, bind: BindMount, volume: ApplicationVolume) -> ServiceMount:
        mount = ServiceMount(
            path=bind.target, volume=volume.name, readOnly=bind.read_only or None, noCopy=True
        )
        earlier = self._earlier_mounts.get((bind.service, bind.target), ServiceMount())
        if self._options.pack and (earlier.exact or earlier.volume != volume.name):
            mount.exact = True
        return mount

    def _mount_node_path(
        self,
        service: ServiceReading,
        bind: BindMount,
        path: str,
        folder: PurePosixPath | None = None,
    ) -> None:
        """Mount a node's path. With `folder`, later releases know it as the place of its data."""
        volume = ApplicationVolume(name=names.host_volume(path))
        if folder is not None:
            volume.folder = str(folder)
        earlier = self._earlier_volumes.get(volume.name)
        if earlier is not None and path != bind.source:  # The files here say nothing about it.
            volume.hostPath.CopyFrom(earlier.hostPath)
        else:
            creates = bind.creates and not self._files.is_file(bind.source)
            path_type = "DirectoryOrCreate" if creates else None
            volume.hostPath.CopyFrom(core.HostPathVolumeSource(path=path, type=path_type))
        propagation = _PROPAGATIONS.get(bind.settings.get("propagation", "").removeprefix("r"))
        if propagation == "Bidirectional" and not service.model.get("privileged"):
            if {"ALL", "SYS_ADMIN"} & {*service.spec.securityContext.capabilities.add}:
                reason = "reach the host only if privileged is set; set it, or write rslave"
                service.refuse("volumes", f"mounts below {bind.target} {reason}")
            propagation = "HostToContainer"  # Without that capability, it cannot mount anything.
        mount = ServiceMount(
            path=bind.target, readOnly=bind.read_only or None, propagation=propagation
        )
        mount.volume = self._reading.add_volume(path, volume)
        service.add_mount(mount)


def _below(path: str, directory: str) -> PurePosixPath | None:
    """Return a path relative to a directory that it is in, or else None."""
    inner = PurePosixPath(path)
    return inner.relative_to(directory) if inner.is_relative_to(directory) else None


def _lineage(folder: PurePosixPath) -> list[PurePosixPath]:
    """Return a folder and those that contain it, up to the project's own."""
    return [folder, *folder.parents]


def _ends_with(path: str, folder: PurePosixPath) -> bool:
    return not folder.parts or path.endswith(f"/{folder}")


def _shown(folder: PurePosixPath) -> str:
    return f"./{folder}" if folder.parts else "the project's folder"


def _is_deployed(mount: ServiceMount) -> bool:
    """Return whether a mount has a copy of the project's files."""
    has_files = any(each.path != ".keep" for each in mount.files) and not mount.secretName
    return has_files or mount.source.HasField("image")


def _is_small(entries: Sequence[FolderEntry]) -> bool:
    return (
        len(entries) <= COPY_ENTRIES_MAX
        and sum(each.size_bytes for each in entries) <= COPY_BYTES_MAX
        and not any(stat.S_ISLNK(each.mode) or not each.path.isprintable() for each in entries)
    )
