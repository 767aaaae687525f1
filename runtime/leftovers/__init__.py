"""Clean up host resources that an interrupted sandbox start or a removed node agent left behind.

`sweep` removes orphaned shims, CNI state and namespaces (`networks`), and containerd `tasks`.
`tasks` also kills stuck `runc init` processes. `containers` stops and removes all of a
node's pods when its agent is not running.
"""
