---
# Removes the host holdfast_leaving with `holdfast leave`, which makes all the refusals. It runs on
# that host, or on a control node if the host is dead.
- name: Remove the machine
  vars:
    holdfast_is_dead: "{{ holdfast_leaving != inventory_hostname }}"
    holdfast_removal: >-
      {{ holdfast_drain_flags | holdfast.cluster.removal_flags(
           holdfast_drain | bool, holdfast_delete_data | bool, holdfast_is_dead) }}
    holdfast_drains_first: "{{ holdfast_removal.drain != [] and 'nodes' in group_names }}"
  block:
    # A release without --check exits with 2, and its `leave` still refuses.
    - name: Check that the machine may leave
      when: ansible_check_mode or holdfast_drains_first
      ansible.builtin.command:
        argv: "{{ [holdfast_command, 'leave', '--check', holdfast_leaving_name] + holdfast_removal.check }}"
      delegate_to: "{{ holdfast_speaker }}"
      check_mode: false
      register: holdfast_checked
      changed_when: ansible_check_mode and holdfast_checked.rc != 1
      failed_when: holdfast_checked.rc == 1 and 'has no machine' not in holdfast_checked.stderr

    - name: Drain the node with the inventory's flags
      when: holdfast_drains_first
      ansible.builtin.command:
        argv: "{{ [holdfast_command, 'drain', holdfast_leaving_name] + holdfast_removal.drain }}"
      delegate_to: "{{ holdfast_speaker }}"
      changed_when: true

    - name: Leave the cluster
      ansible.builtin.command:
        argv: >-
          {{ [holdfast_command, 'leave'] + holdfast_removal.leave
             + (['--dead', holdfast_leaving_name] if holdfast_is_dead else []) }}
      register: holdfast_left
      changed_when: holdfast_left.rc == 0
      failed_when: holdfast_left.rc != 0 and 'has no machine' not in holdfast_left.stderr

    - name: Revoke the certificates of a node whose Node was already deleted
      when: holdfast_left.rc | default(0) != 0
      ansible.builtin.command:
        argv: ["{{ holdfast_command }}", certificate, revoke, "node/{{ holdfast_leaving_name }}"]
      changed_when: false
  rescue:
    - name: Report why the machine stays
      ansible.builtin.fail:
        msg: "{{ ansible_failed_result.stderr | default(ansible_failed_result.msg) | holdfast.cluster.with_variables }}"
