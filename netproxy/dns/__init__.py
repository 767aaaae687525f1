"""This host's cluster DNS server, which serves the cluster zone and forwards all other names.

`records` and `zone` hold the names, and `answers` builds responses; all three are pure. `server`
listens, and passes names outside the zone to `forwarder`. The forwarder answers from the pure
`cache`, or asks through `upstream`: a forwarded domain's own servers, or else those that
it finds in resolv.conf.
"""
