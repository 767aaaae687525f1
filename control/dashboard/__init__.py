"""The web dashboard: its files, its login, and the WebSocket that carries its live data.

The page in `static/` uses the ordinary REST API for whatever that can do. This package adds what a
browser cannot do well itself: sorting large lists, calling gRPC, and running the code behind
commands such as `plan` and `drain`. Everything runs with the user's own credentials.

There are no cookies, because a browser would send them to every port of the host, including those
of applications. The page sends a bearer token with each request, which another site cannot do.

The REST listener serves the page's ES modules as they are. Lists are filtered and sorted from the
control node's cache, and `sockets` sends only the rows in view. A fixed set of gRPC methods is
called on the leader. The causes of an error name the fields at which a form shows them.
`control.access.dashboard_sessions` keeps login codes and sessions in internal rows, so any control
node can verify them.
"""
