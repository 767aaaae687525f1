"""The leader's side of NetworkPolicy: it computes each node's rules and sends them to netproxy.

`inputs` reduces pods and policies to the values that rules depend on, `index` matches them with the
help of selector indexes, and `feeds` turns the changes into updates for each node. `sync` runs
these steps, and `proxies` tracks which updates each node's netproxy (its "proxy") has applied.
`distributor` serves the proxies' streams, and the checks that agents make before they start a pod.
`readiness` and `denials` turn the proxies' reports into Node conditions and Events.

An address group is the set of pod addresses that one peer of a policy selects.

Packet rules do not belong here: netproxy builds them.

A proxy gets only its node's pods, their policies and their address groups. While any policy exists,
the agent writes a new sandbox's address to the pod's status and asks, over its session, whether the
rules for that address are in force. The leader responds once the proxies have acknowledged the
revision of that write, and only then do containers start.

For `why connection` and `plan`, `api.features.networkpolicy.connectivity` decides from the objects
alone whether the policies allow a connection.
"""
