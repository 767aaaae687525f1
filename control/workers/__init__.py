"""API workers: child processes of a control node that serve its REST connections on other cores.

The control process accepts each connection and passes its socket to a worker (`pool`). A worker
keeps a copy of the cache (`feed`, `replica`), and runs the ordinary REST handler, verbs and
registry on it (`main`, `verbs`). The control process keeps all that must exist only once: the
store, flow control, the audit log and the metrics (`services`). `routing` decides which requests a
worker leaves to it.

A control node without workers imports only `sizing`, so this module must import nothing.

The control process publishes its revision in shared memory, and a worker reaches that revision
before it handles a request. A worker sends prepared writes in batches, and the control process
commits them if their namespace and CRD are unchanged and no quota applies. The control process runs
all other writes as the caller, and serves requests that are not for stored objects over a relay.
"""
