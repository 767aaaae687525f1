"""`holdfast compose`: read a Compose project, convert it to objects, and run it.

Reading (`loader`) and converting (`conversion`) are pure. Only `files`, `builds`, `bind_nodes`,
`startup`, `lifecycle` and `logs` do I/O. Flags belong in `cli.features.compose.compose`.
"""
