"""ResourceQuota admission, and maintenance of each quota's `status.used`.

`accounts` is a pure module that tracks the usage of one namespace. `ledger` holds that usage for
all namespaces, and `enforcement` is the interface for the registry. Quotas are evaluated in the
leader's memory. With a write of the quota in each commit, each pod would wait for the previous
pod's disk sync.
"""
