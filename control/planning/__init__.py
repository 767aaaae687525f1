"""What-if analysis: the server side of `holdfast why`, `plan`, `rebalance` and the drain check.

The `planner` module is the entry point for the RPC services. The other modules are:

- `why` explains what is wrong with an object. It reads the health rules in `diagnosis`, which use
  `pod_problems`, `workloads` and `event_history` for pods and their owners.
- For unschedulable pods, `candidates` proposes small fixes made of `steps`, `trials` tests them on
  a copy of the scheduler's table, and `snippets` renders them as commands. `advice` is a cheap
  version for the scheduler's PodScheduled condition.
- `overview` summarizes the problems, workloads and nodes of the whole cluster.
- `readiness` waits until objects are ready.
- `simulation` applies a change to a copy of the whole cluster state.
- `drains` finds the pods that a drain would leave without a node.
- `losses` predicts how long a node's pods would be missing if the node were lost.
- `moves` and `rebalancing` find pods to move to emptier nodes.

Only `rebalancer`, which starts such moves automatically, writes to the cluster.

A plan runs the real controllers and scheduler inside the leader. A simplified model would drift,
and a separate process would need 1.5 s and a copy of every object.
"""
