"""Calls of other people's programs, which have a say in what is written: HTTPS to a URL, or to a
Service of this cluster.

`client` calls, `places` finds where a Service answers, `lines` are the connections and `pool` keeps
them; aggregated APIs and the paths …/proxy use those too. What a webhook is asked, and what follows
from its answer, is the registry's.
"""
