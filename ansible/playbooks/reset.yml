---
# Removes the cluster from all machines of the inventory, with its pods and data.
- name: Ask for confirmation
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
  vars_prompt:
    - name: holdfast_reset
      prompt: All pods and all data of the cluster will be removed from its machines; type "yes" to continue
      private: false
  tasks:
    - name: Fail unless the reset is confirmed
      when: holdfast_reset | default('', true) | string | lower not in ['yes', 'true']
      ansible.builtin.fail:
        msg: 'nothing was removed: answer "yes", or pass -e holdfast_reset=yes'

- name: Remove the cluster
  hosts: "control:nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars:
    ansible_pipelining: true
    ansible_remote_tmp: /var/tmp
  tasks:
    # A pod cannot end while it waits for disks that another machine has already erased.
    - name: Stop the pods and unmount their replicated volumes
      holdfast.cluster.purge:
        only: mounts

    - name: Remove Holdfast and its data
      holdfast.cluster.purge:
