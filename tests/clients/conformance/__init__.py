"""Kubernetes' published conformance tests, against clusters with real containers.

    python -m tests.clients.conformance              # those that are known to pass
    python -m tests.clients.conformance 'Watchers'   # those whose names match this expression

`passing.txt` has what passes, one name a line, and only grows: the program says which of them
fail, and adds what passes for the first time.

The suite and its images are built from Kubernetes' Go module and then kept. That takes minutes, so
`bin/test` runs none of this. Clusters and suite run on machines of the light kind, which reach
nothing but themselves.
"""
