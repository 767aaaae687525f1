"""The scheduler, which assigns each pending pod to a node.

Its data: `table` holds the nodes and their resource use as arrays, and `columns` groups similar
nodes. `shapes` groups pods with the same scheduling requirements (a shape) so that they share the
work.

Its rules: `filters` decides which nodes are feasible, `scores` rates them, and `ranking` keeps
those results for each shape. `affinity_terms`, `affinity_index` and `interpod` implement pod
affinity and topology spread, `volumebinding` the constraints of volumes, and `application_volumes`
their preferred node. `placement` applies all of them to a batch of pods, and `gang_placement` to a
PodGroup.

Its flow: `queue` and `gangs` hold the pending pods, `retries` requeues unschedulable ones,
`preemption` makes room, `intents` builds the writes, and `scheduler` coordinates them. All of these
are pure, and `loop` performs the effects. Rebalancing of running pods belongs in `planning`.
"""
