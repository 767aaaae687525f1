---
# Makes all clusters of the inventory members of one federation, and sets their labels. Install them
# first, with site.yml. Later runs add only what is missing, and never remove a member or a label.
# The group holdfast_asked holds one control node of each cluster, which runs its commands.
- name: Validate the inventory
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    holdfast_mistake: >-
      {{ groups | holdfast.cluster.federation_mistake(hostvars, holdfast_coordinator | default('')) }}
  tasks:
    - name: Fail if the clusters cannot be federated
      when: holdfast_mistake != ''
      ansible.builtin.fail:
        msg: "{{ holdfast_mistake }}"

- name: Find a reachable control node in each cluster
  hosts: control
  become: true
  gather_facts: false
  ignore_unreachable: true # one reachable control node is enough
  vars: &clusters
    ansible_pipelining: true
    holdfast_cluster: "{{ groups | holdfast.cluster.cluster_of(inventory_hostname) }}"
  tasks:
    - name: Inspect the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: machine

- name: Federate the clusters
  hosts: holdfast_asked
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *clusters
  tasks:
    - name: Federate the cluster
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: federate
