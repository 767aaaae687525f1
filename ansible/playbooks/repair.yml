---
# Runs `holdfast repair` on one machine at a time, the control nodes first. Each machine moves to its
# address in the inventory, and learns those of the control nodes. With --check, it shows the plans.
- name: Repair the machines
  hosts: "control:nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars:
    ansible_pipelining: true
    ansible_remote_tmp: /var/tmp
  tasks:
    - name: Repair the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: repair
