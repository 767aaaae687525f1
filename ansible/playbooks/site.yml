---
# Installs a cluster on bare machines. Later runs apply only what changed. See ../README.md.
#
# Each machine gets the Debian package, and `holdfast init` or `holdfast join` does the rest. This
# playbook decides only the order. Validation errors stop the run before anything changes, and the
# first failure stops an update. holdfast_speaker is the control node that runs cluster commands,
# and holdfast_machine is what the module machine_info has found.
- name: Validate the inventory and build the bundle
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    holdfast_groups: "{{ groups | holdfast.cluster.of_cluster(holdfast_cluster | default('')) }}"
    holdfast_mistake: >-
      {{ groups | holdfast.cluster.choice_mistake(holdfast_cluster | default(''))
         or holdfast_groups | holdfast.cluster.inventory_mistake(hostvars) }}
  tasks:
    - name: Fail if the inventory is invalid
      when: holdfast_mistake != ''
      ansible.builtin.fail:
        msg: "{{ holdfast_mistake }}"

    - name: Build a bundle from this checkout
      when: holdfast_groups | holdfast.cluster.needs_checkout(hostvars)
      ansible.builtin.command:
        argv: ["{{ playbook_dir | realpath }}/../../bin/bundle", --product-only]
      check_mode: false
      changed_when: false
      register: holdfast_packed

    - name: Record the path of the bundle
      ansible.builtin.set_fact:
        holdfast_built: "{{ holdfast_packed.stdout | default('') }}"

- name: Prepare the machines
  hosts: "control:nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: &connection
    ansible_pipelining: true
    ansible_remote_tmp: /var/tmp
  tasks:
    - name: Inspect the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: look

    - name: Install the release
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: install

    - name: Configure the node's registries
      when: "'nodes' in group_names"
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: registries

    - name: Create the cluster
      when: >-
        inventory_hostname == holdfast_speaker and
        (holdfast_lacks_control or not holdfast_machine.installed or holdfast_machine.unfinished == 'init')
      ansible.builtin.include_role:
        name: holdfast.cluster.holdfast
        tasks_from: create

    - name: Check whether the machine is up to date
      when: holdfast_machine.installed and not holdfast_machine.unfinished
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: apply
      vars:
        holdfast_action: update
        holdfast_only_compare: true

    - name: Find the leader
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: leader

    - name: Group the machines that need an update
      when: holdfast_applied.steps | default('') != ''
      ansible.builtin.group_by:
        key: "holdfast_outdated_{{ 'leader' if holdfast_leads else 'control' if holdfast_machine.control else 'nodes' }}"
      changed_when: false

- name: Update the machines one at a time, the control nodes first
  hosts: >-
    {{ groups.holdfast_outdated_control | default([]) + groups.holdfast_outdated_leader | default([])
       + groups.holdfast_outdated_nodes | default([]) }}
  serial: 1
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Stop sending requests to a gateway that is being removed
      when: holdfast_applied.steps is search('remove .*/holdfast-gateway')
      ansible.builtin.include_role:
        name: holdfast.cluster.holdfast
        tasks_from: gateway

    - name: Update the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: apply
      vars:
        holdfast_action: update

- name: Join the new machines
  hosts: "control:nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Set the encryption between nodes
      when: inventory_hostname == holdfast_speaker and holdfast_encryption is not none
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: encryption

    - name: Join the machine
      when: holdfast_must_join and not (holdfast_lacks_control and inventory_hostname == holdfast_speaker)
      ansible.builtin.include_role:
        name: holdfast.cluster.holdfast
        tasks_from: join

- name: Describe the nodes to the cluster
  hosts: "nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Choose the gateways
      when: holdfast_installed is defined
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: gateway

    - name: Set the node's price
      when: holdfast_installed is defined and holdfast_cost is not none
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: price

- name: Fetch the administrator's kubeconfig, and turn on replicated volumes
  hosts: "control:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Fetch the administrator's kubeconfig
      when: inventory_hostname == holdfast_speaker
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: kubeconfig

    - name: Create or extend the pool
      when: inventory_hostname == holdfast_speaker
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: pool
