"""The sections of haproxy.cfg, one module for each stage. config.py puts them together.

An ordinary request passes only `router` and one of the `backends`. Stages are connected by Unix
sockets, and each further one costs two descriptors for as long as its connection lasts.

    edge        the public sockets, and the PROXY protocol while an administrator asks for it
    tls         reads the server name, while a port has a host that the router cannot terminate
    router      terminates TLS, and chooses the backend of each request
    relays      pass a request to the router again: after a reload, or once its body has arrived
    filters     count or copy a request's body
    backends    the connections to pods
"""
