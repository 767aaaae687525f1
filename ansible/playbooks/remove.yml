---
# Removes machines from the cluster permanently: -e holdfast_remove=node-2,control-3. Live nodes are
# drained, and Holdfast is uninstalled from live machines. Dead machines are not contacted.
# The group holdfast_asked holds the one control node that runs cluster commands, and
# holdfast_living the machines to remove that are alive. The task file `dismiss` removes a control
# node from the Raft group, and `forget` deletes the Node and revokes its certificates.
- name: Validate the list of machines to remove
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    holdfast_mistake: >-
      {{ groups | holdfast.cluster.choice_mistake(holdfast_cluster | default(''))
         or groups | holdfast.cluster.of_cluster(holdfast_cluster | default(''))
            | holdfast.cluster.removal_mistake(holdfast_remove | default('')) }}
  tasks:
    - name: Fail if the machines cannot be removed
      when: holdfast_mistake != ''
      ansible.builtin.fail:
        msg: "{{ holdfast_mistake }}"

- name: Inspect the remaining control nodes
  hosts: >-
    {{ groups | holdfast.cluster.of_cluster(holdfast_cluster | default(''))
       | holdfast.cluster.staying(holdfast_remove | default('')) }}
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

- name: Find out which machines are alive, and remove the dead ones
  hosts: holdfast_asked
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Check that replicated volumes need none of the machines
      ansible.builtin.include_role:
        name: holdfast.cluster.storaged
        tasks_from: removable
      loop: "{{ holdfast_remove | split(',') }}"
      loop_control:
        loop_var: holdfast_leaving

    - name: Check whether each machine is alive
      ansible.builtin.include_role:
        name: holdfast.cluster.holdfast
        tasks_from: pulse
      loop: "{{ holdfast_remove | split(',') }}"
      loop_control:
        loop_var: holdfast_leaving

    - name: Remove the dead machines from the cluster
      ansible.builtin.include_role:
        name: holdfast.cluster.holdfast
        tasks_from: "{{ item.1 }}"
      vars:
        holdfast_leaving: "{{ item.0 }}"
      loop: >-
        {{ holdfast_remove | split(',') | difference(groups.holdfast_living | default([]))
           | product(['dismiss', 'forget']) }}

- name: Drain and remove the live machines, one at a time
  hosts: "{{ groups.holdfast_living | default([]) }}"
  serial: 1
  become: true
  gather_facts: false
  vars:
    ansible_pipelining: true
    holdfast_leaving: "{{ inventory_hostname }}"
  tasks:
    - name: Drain the node
      when: "'nodes' in group_names"
      ansible.builtin.import_role:
        name: holdfast.cluster.node
        tasks_from: drain
      vars:
        holdfast_speaker_command: /usr/local/bin/holdfast

    - name: Remove the control node from the Raft group
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: dismiss

    - name: Remove Holdfast and its data
      holdfast.cluster.purge:

    - name: Delete the Node and revoke its certificates
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: forget

- name: Update the kubeconfig and report the result
  hosts: holdfast_asked
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Fetch the kubeconfig, which lists the control nodes
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: kubeconfig

    - name: Print the remaining manual steps
      ansible.builtin.debug:
        msg: >-
          Remove {{ holdfast_remove }} from the inventory, or `site` will set it up again.
          {{ ('Dead, and not contacted: ' + holdfast_dead | join(', ') + '. The cluster rejects their credentials;'
              + ' erase these machines before you reuse them.') if holdfast_dead else '' }}
      vars:
        holdfast_dead: >-
          {{ holdfast_remove | split(',') | difference(groups.holdfast_living | default([])) }}
