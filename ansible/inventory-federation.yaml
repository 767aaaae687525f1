---
# Two clusters in one inventory. Install each with `site.yml -e holdfast_cluster=NAME`, and then run
# `federate.yml`. Federated clusters need different address ranges, which cannot change later.
all:
  vars:
    ansible_user: admin

holdfast_cluster_east:
  vars:
    holdfast_pod_cidr: 10.241.0.0/16
    holdfast_service_cidr: 10.101.0.0/16
    holdfast_member_labels: {region: east}
  hosts:
    east-1: {ansible_host: 192.0.2.11}
    east-2: {ansible_host: 192.0.2.12}

holdfast_cluster_west:
  vars:
    holdfast_pod_cidr: 10.242.0.0/16
    holdfast_service_cidr: 10.102.0.0/16
    holdfast_member_labels: {region: west}
  hosts:
    west-1: {ansible_host: 198.51.100.11}
    west-2: {ansible_host: 198.51.100.12}

# These groups list the machines of all clusters.
control:
  hosts:
    east-1:
    west-1:

nodes:
  hosts:
    east-1:
    east-2:
    west-1:
    west-2:
