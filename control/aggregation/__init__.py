"""Aggregated APIs: versions of groups that somebody's server serves, as an APIService says.

`backends` calls the servers, as `frontproxy` names us. Every control node keeps a `catalog` of
what they offer (read by `offers`), so that discovery waits for none of them. The leader's `upkeep`
writes what it found into their status and has them empty namespaces (`emptying`); `local` gives our
own APIs their APIServices. Clients' requests are handed on by `control/rest/aggregated`.
"""
