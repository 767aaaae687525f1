"""Serve the routes that a project declares in Traefik's labels with the built-in gateway.

`proxy` reads the labels and Traefik's own settings, also from its `files`. `rules` translates a
router's rule, `routes` combines it with the router's middlewares and their `hardening`, and
`labels` describes the result. What cannot be read or translated raises ValueError, and the
service then gets no route at all, because the missing part may be what protects it.

Routers become Ingresses and not HTTPRoutes, because Ingresses need no Gateway and have
authentication.

Pure module: no I/O, clock or randomness.
"""
