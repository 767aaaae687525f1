"""Container runtimes behind one interface: any CRI runtime, and a simulated (hollow) one.

The node agent uses `interface`. `cri` and `hollow_runtime` implement it, and one conformance suite
tests both. `containerd` configures a private containerd, and `images` builds the built-in images.
`traits` and `endpoints` give other packages what they need to know about particular runtimes.
Nothing here knows about pod semantics, the API or the cluster.
"""
