---
# Upgrades a running cluster to the release of this checkout or of a bundle, one machine at a time.
# Nodes are not drained, because restarting an agent does not affect pods. The first failure stops
# the rollout. The previous release stays installed, and -e holdfast_release=… rolls back to it.
- name: Check that the release to roll back to is installed
  hosts: >-
    {{ 'control:nodes:&' + groups | holdfast.cluster.cluster_group(holdfast_cluster | default(''))
       if holdfast_release is defined else [] }}
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_pipelining: true
  tasks:
    - name: List the installed releases
      ansible.builtin.find:
        paths: /opt/holdfast
        patterns: "*-*"
        file_type: directory
      register: holdfast_releases

    - name: Fail if the release is not installed
      when: holdfast_release not in holdfast_there
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} does not have the release {{ holdfast_release }}; it has
          {{ holdfast_there | join(', ') }}
      vars:
        holdfast_there: "{{ holdfast_releases.files | map(attribute='path') | map('basename') }}"

- name: Back up the cluster before the upgrade
  ansible.builtin.import_playbook: backup.yml

- name: Roll out the release
  ansible.builtin.import_playbook: site.yml
