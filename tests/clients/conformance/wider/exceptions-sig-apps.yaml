# The sig-apps tests of the group `wider` that the runner never runs, by reason.
- reason: They skip themselves unless the cluster runs on Google Compute Engine.
  tests:
    - "[sig-apps] ReplicaSet should serve a basic image on each replica with a private image"
    - "[sig-apps] ReplicationController should serve a basic image on each replica with a private image"
- reason: It skips itself unless the cluster runs on AWS, Azure or Google Compute Engine.
  tests:
    - "[sig-apps] Deployment should not disrupt a cloud load-balancer's connectivity during rollout"
