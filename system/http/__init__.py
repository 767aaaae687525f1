"""The HTTP/1.1 client that all Holdfast programs use, built on h11 and asyncio streams.

`connection` speaks the protocol on one connection, and `client` sends a GET request to a URL. Time
limits, redirects, retries and certificate checks differ between callers (webhooks, probes, OpenID
Connect, `-f URL`), so each caller decides them.
"""
