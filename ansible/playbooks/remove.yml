---
# Removes machines from the cluster permanently: -e holdfast_remove=node-2,control-3. Live machines
# run `holdfast leave`, and dead ones are not contacted. The first refusal stops the playbook.
# The group holdfast_asked holds the one control node that runs cluster commands, and
# holdfast_living the machines to remove that are alive.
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

    - name: Fail unless a control node would be left
      when: not hostvars[holdfast_speaker].holdfast_machine.control | default(false)
      run_once: true
      any_errors_fatal: true
      ansible.builtin.fail:
        msg: >-
          no reachable machine that stays has the cluster's data: if {{ holdfast_remove }} is the last
          control node, reset.yml removes the cluster

- name: Find out which machines are alive, and remove the dead ones
  hosts: holdfast_asked
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Check the cluster's release
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: require_commands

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
        tasks_from: leave
      loop: "{{ holdfast_remove | split(',') | difference(groups.holdfast_living | default([])) }}"
      loop_control:
        loop_var: holdfast_leaving

- name: Drain and remove the live machines, one at a time
  hosts: "{{ groups.holdfast_living | default([]) }}"
  serial: 1
  become: true
  gather_facts: false
  vars:
    ansible_pipelining: true
    holdfast_leaving: "{{ inventory_hostname }}"
  tasks:
    - name: Remove the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: leave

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
