"""Measures the requests that the proxy forwards.

`receiver` reads the proxy's log lines, `aggregator` counts them, and `access_log` collects them by
route. `log_store` writes them to `log_files` and has `log_search` answer queries, both in threads.
`reporter` connects these to the data plane and the leader.
"""
