---
# Installs a cluster on bare machines. Later runs apply only what changed. See ../README.md.
#
# Validation errors stop the run before anything changes. Each machine then gets the release, next
# to the one that is running. Machines that need an update are updated one at a time, and the first
# failure stops the rollout. New control nodes join one at a time, and new nodes join in parallel.
# holdfast_speaker is the control node that runs cluster commands. The groups holdfast_differs and
# holdfast_leader_differs hold the machines that need an update. holdfast_machine.control and
# holdfast_machine.node say whether a machine already is a control node or a node of the cluster.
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
        argv: ["{{ playbook_dir }}/../../bin/bundle", --product-only]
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

    - name: Run the preflight checks on new machines
      when: >-
        not ansible_check_mode and
        ('control' in group_names and not holdfast_machine.control or
         'nodes' in group_names and not holdfast_machine.node)
      ansible.builtin.include_role:
        name: holdfast.cluster.holdfast
        tasks_from: fit

    - name: Remove the storage daemon before a rollback to a release that has none
      when: "'nodes' in group_names and holdfast_machine.node and not holdfast_release_has_storaged"
      holdfast.cluster.purge:
        only: storaged

    # Only the release that is still current can stop its HAProxy.
    - name: Remove the gateway before a rollback to a release that has none
      when: "'nodes' in group_names and holdfast_machine.node and not holdfast_release_has_gateway"
      holdfast.cluster.purge:
        only: gateway

    - name: Open the cluster's ports
      when: holdfast_open_ports | default(false) | bool
      ansible.builtin.include_role:
        name: holdfast.cluster.holdfast
        tasks_from: firewall

    - name: Configure the node's registries
      when: "'nodes' in group_names"
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: registries

    - name: Check whether the control node is up to date
      when: "'control' in group_names and holdfast_machine.control"
      ansible.builtin.import_role:
        name: holdfast.cluster.control
        tasks_from: compare

    - name: Check whether the node agent is up to date
      when: "'nodes' in group_names and holdfast_machine.node"
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: compare

    - name: Check whether the proxy agent is up to date
      when: "'nodes' in group_names and holdfast_machine.node"
      ansible.builtin.import_role:
        name: holdfast.cluster.netproxy
        tasks_from: compare

    - name: Find the leader
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: leader

    - name: Group the machines that need an update
      when: >-
        (control_comparison.reasons | default([])) + (node_comparison.reasons | default([])) +
        (netproxy_comparison.reasons | default([])) != []
      ansible.builtin.group_by:
        key: "{{ 'holdfast_leader_differs' if holdfast_leads else 'holdfast_differs' }}"
      changed_when: false

- name: Update the machines one at a time, the leader last
  hosts: >-
    {{ groups.holdfast_differs | default([]) + groups.holdfast_leader_differs | default([]) }}
  serial: 1
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Drain the node
      when: holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: drain

    - name: Run the control node
      when: holdfast_machine.control
      ansible.builtin.import_role:
        name: holdfast.cluster.control

    - name: Run the node agent
      when: holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.node

    - name: Run the proxy agent
      when: holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.netproxy

    - name: Wait until the node is Ready
      when: holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: ready

    - name: Uncordon the node
      when: holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: uncordon

    - name: Remove releases older than the previous one
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: tidy

- name: Bootstrap the cluster and join new control nodes
  hosts: "control:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Run the control node
      when: holdfast_machine is defined and not holdfast_machine.control
      ansible.builtin.import_role:
        name: holdfast.cluster.control

    - name: Set the encryption between nodes
      when: inventory_hostname == holdfast_speaker and holdfast_encryption is not none
      ansible.builtin.import_role:
        name: holdfast.cluster.control
        tasks_from: encryption

- name: Join new nodes
  hosts: "nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Run the node agent
      when: holdfast_machine is defined and not holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.node

    - name: Run the proxy agent
      when: holdfast_machine is defined and not holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.netproxy

    - name: Wait until the node is Ready
      when: holdfast_machine is defined and not holdfast_machine.node
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: ready

# HAProxy keeps serving while its agent restarts, so this needs no drain and runs in parallel.
- name: Set up the gateways
  hosts: "nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Set up the gateway
      when: holdfast_installed is defined and holdfast_release_has_gateway
      ansible.builtin.import_role:
        name: holdfast.cluster.gateway

# Ceph and the mounts outlive the storage daemon, so this runs in parallel too.
- name: Set up the storage daemons
  hosts: "nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Set up the storage daemon
      when: holdfast_installed is defined and holdfast_release_has_storaged
      ansible.builtin.import_role:
        name: holdfast.cluster.storaged

- name: Let the cluster upgrade and reboot its machines
  hosts: "control:nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Install the machine's settings and units
      when: holdfast_installed is defined and holdfast_self_managing
      ansible.builtin.import_role:
        name: holdfast.cluster.machine

    - name: Remove them after a rollback to a release that cannot use them
      when: holdfast_installed is defined and not holdfast_self_managing
      ansible.builtin.import_role:
        name: holdfast.cluster.machine
        tasks_from: remove

- name: Set the nodes' prices
  hosts: "nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Set the node's price
      when: holdfast_installed is defined and holdfast_cost is not none
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: price

- name: Fetch the administrator's kubeconfig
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

- name: Turn on replicated volumes
  hosts: "control:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Create or extend the pool
      when: inventory_hostname == holdfast_speaker
      ansible.builtin.import_role:
        name: holdfast.cluster.storaged
        tasks_from: pool
