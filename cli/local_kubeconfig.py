"""Choose between this machine's own cluster and the context that kubectl would use.

This applies only if neither --kubeconfig nor $KUBECONFIG is set. The local cluster needs no
setting, but it never silently takes the place of another Holdfast cluster. The two files cannot
simply be merged, because every kubeconfig that Holdfast writes names its cluster "holdfast".
"""

from __future__ import annotations

from dataclasses import replace

from holdfast.api import kubeconfig
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kubeconfig import Config


def choose(merged: Config, home: Config, context: str | None) -> Config:
    """Return the configuration to use. Raises ApiError if the two files select different targets.

    `merged` has the local cluster's file first, and then `home`, which is ~/.kube/config. `context`
    is the value of --context.
    """
    name, local_file, home_file = context or merged.current, merged.paths[0], home.paths[0]
    if merged.sources.get(("contexts", name)) == home_file:
        return replace(home, current=name)
    home_name = context or home.current
    ours, theirs = merged.contexts.get(name), home.contexts.get(home_name, {})
    their_cluster = home.clusters.get(str(theirs.get("cluster")), {})
    if ours is None or not kubeconfig.has_endpoints(their_cluster):
        return merged  # It belongs to another tool, and must not hide the local cluster.
    namespaces = {each.get("namespace") for each in (ours, theirs)} - {None, ""}
    our_cluster = merged.clusters.get(str(ours.get("cluster")), {})
    if not kubeconfig.is_same_cluster(our_cluster, their_cluster):
        difference = "another cluster"
    elif len(namespaces) > 1:
        difference = "another namespace"
    else:
        entry = {**ours, "namespace": next(iter(namespaces), "")}
        return replace(merged, contexts={**merged.contexts, name: entry})
    raise ApiError(
        Reason.BAD_REQUEST,
        f'this machine has a cluster, but kubectl\'s context "{home_name}" selects {difference}:'
        f" choose with `export KUBECONFIG={local_file}` or `export KUBECONFIG={home_file}`",
    )
