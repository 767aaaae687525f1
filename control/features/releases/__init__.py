"""Carries out releases on the leader, and takes back those that fail (I20).

`admission` records a release's author, and guards its state. `controllers` writes the steps as that
author, and stores its progress in the same commits, so each step happens once whichever leader
performs it. `workloads` decides when a step has ended. The Deployments' own automatic rollbacks
decide whether new pods are good.
"""
