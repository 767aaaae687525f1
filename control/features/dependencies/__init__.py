"""Lets the pods of a workload start once its dependencies are met."""
