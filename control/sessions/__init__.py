"""Node sessions: the leader's side of the streams that node agents keep open to it.

`sessions` holds the open sessions and `session` serves one. `liveness` decides from heartbeats
which nodes are lost, `reachability` asks other nodes to confirm that, and `node_writer` and
`node_updates` record the result on the Node. What happens to a lost node's pods is up to the node
lifecycle controller.

Sessions also carry fencing leases (`leases`), endpoint draining (`endpoint_draining`) and metrics
(`pod_metrics`, `metric_subscriptions`). Nodes serve no requests. For logs, exec and CSI calls
(`drivers`), the leader therefore sends the node a single-use request, called a ticket, and the node
opens a stream back to the leader (`tickets`, `streams`).
"""
