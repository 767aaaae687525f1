---
# Backs up the running cluster to a file on the Ansible controller. The variable holdfast_backup
# holds the file's path. The first play chooses the control node that takes the backup, and puts it
# in the group holdfast_asked.
- name: Find a reachable control node
  hosts: "control:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  ignore_unreachable: true # one reachable control node is enough
  vars: &connection
    ansible_pipelining: true
  tasks:
    - name: Inspect the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: machine

- name: Back up the cluster
  hosts: holdfast_asked
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Save and fetch the backup
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: backup
