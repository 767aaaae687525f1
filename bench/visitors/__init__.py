"""The first part of the `gateway` benchmark: browsers that visit a site over HTTPS and HTTP/2.

`application` is the site, `proxies` runs the contenders in front of it, and `browsers` visits them.
"""
