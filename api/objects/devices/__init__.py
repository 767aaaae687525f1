"""The objects of resource.k8s.io: defaults and rules (pkg/apis/resource). Pure package.

They are checked and kept. They take effect through pods that name a claim, which `built` refuses.
"""
