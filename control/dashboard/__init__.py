"""The web dashboard: its files, its login, and the WebSocket that carries its live data.

The page in `static/` uses the ordinary REST API for whatever that can do. This package adds what a
browser cannot do well itself: sorting large lists, calling gRPC, and running the code behind
commands such as `plan` and `drain`. Everything runs with the user's own credentials.

There are no cookies, because a browser would send them to every port of the host, including those
of applications. The page sends a bearer token with each request, which another site cannot do.
"""
