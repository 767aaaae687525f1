"""The init container that fills new volumes in the output of `compose convert`.

Kubernetes' nodes do not fill volumes, so the image's own shell does. Holdfast's nodes recognize the
markers of these scripts (`node/volumedata/fills.py`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import application_helpers
from holdfast.api.objects.storage import replicated
from holdfast.applications.model import descriptions, placement
from holdfast.applications.model.descriptions import VolumeOrigin

if TYPE_CHECKING:
    from holdfast.applications.compiler.context import PodDraft

# The arguments are pairs of a directory in the image and the volume that will hide it. The marker
# makes an interrupted copy start again. Debian's busybox has no flock, so this is only for volumes
# of a single pod. Any change to the text would restart every converted service that has one.
_FILL_SCRIPT = """set -e
while [ $# -gt 0 ]; do
  from=$1 to=$2; shift 2
  [ -d "$from" ] || continue
  {
    $TOOLS flock 9 2>/dev/null || true
    if [ -e "$to/.compose-copying" ] || [ -z "`$TOOLS ls -A "$to" | $TOOLS grep -vx lost+found`" ]
    then
      : >"$to/.compose-copying"
      $TOOLS cp -a "$from/." "$to/"
      $TOOLS chown "`$TOOLS stat -Lc %u:%g "$from"`" "$to"
      $TOOLS chmod "`$TOOLS stat -Lc %a "$from"`" "$to"
      $TOOLS rm "$to/.compose-copying"
    fi
  } 9<"$to"
done
"""
# If several pods mount a volume, the marker is a lease: the pod that copies adds a numbered
# directory to it every second. After 30 s without a new one, the pod that adds the next takes over.
_SHARED_FILL_SCRIPT = """set -e
is_empty() { [ -z "`$TOOLS ls -A "$to" | $TOOLS grep -vxF -e lost+found -e .compose-copying`" ]; }
newest() { $TOOLS ls "$marker" 2>/dev/null | $TOOLS sort -n | $TOOLS tail -n 1; }
renew() { number=`$TOOLS expr "${number:-0}" + 1`; $TOOLS mkdir "$marker/$number"; }
has_expired() {
  number=`newest`
  for second in `$TOOLS seq 30`; do
    $TOOLS sleep 1
    [ -e "$marker" ] && [ "`newest`" = "$number" ] || return 1
  done
}
while [ $# -gt 0 ]; do
  from=$1 to=$2 marker=$2/.compose-copying; shift 2
  [ -d "$from" ] || continue
  while is_empty || [ -e "$marker" ]; do
    number=
    $TOOLS mkdir "$marker" || has_expired || continue
    if [ -n "$number" ] || is_empty; then
      renew || continue
      $TOOLS cp -a "$from/." "$to/" &
      while kill -0 $! 2>/dev/null; do $TOOLS sleep 1; renew; done
      wait $!
      $TOOLS chown "`$TOOLS stat -Lc %u:%g "$from"`" "$to"
      $TOOLS chmod "`$TOOLS stat -Lc %a "$from"`" "$to"
    fi
    $TOOLS rm -rf "$marker"
    break
  done
done
"""


def filling_container(pod: PodDraft, mounts: Sequence[core.VolumeMount]) -> core.Container:
    """Return what copies the image's files, owner and mode into each empty volume, like Docker."""
    script = _SHARED_FILL_SCRIPT if _has_rivals(pod) else _FILL_SCRIPT
    container = core.Container(
        name=application_helpers.FILLER,
        image=pod.container.image,
        imagePullPolicy=pod.container.imagePullPolicy,
        command=["sh", "-c", script, "sh"],
        securityContext=core.SecurityContext(runAsUser=0, runAsGroup=0),
    )
    for index, mount in enumerate(mounts):
        path = f"/.compose/volumes/{index}"
        container.command.extend((mount.mountPath, path))
        container.volumeMounts.add(name=mount.name, mountPath=path, subPath=mount.subPath or None)
    return container


def _has_rivals(pod: PodDraft) -> bool:
    """Return whether another pod may fill one of a service's volumes at the same time."""
    compilation = pod.compilation
    own = [compilation.volumes[mount.volume] for mount in pod.service.mounts if mount.volume]
    classes = (placement.shared_class(volume, compilation.facts) for volume in own)
    if descriptions.replicas_of(pod.service) > 1 or replicated.CLASS in classes:
        return True
    filled = {
        volume.name
        for volume in own
        if volume.origin != VolumeOrigin.FOLDER and not volume.HasField("hostPath")
    }
    others = (each for each in compilation.spec.services if each.name != pod.name)
    return any(mount.volume in filled for each in others for mount in each.mounts)
