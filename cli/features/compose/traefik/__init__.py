"""Serve the routes that a project declares in Traefik's labels with the built-in gateway.

`proxy` reads the labels and Traefik's own settings, `rules` translates a router's rule, `routes`
combines it with the router's middlewares, and `ingresses` builds the objects.

Pure module: no I/O, clock or randomness.
"""
