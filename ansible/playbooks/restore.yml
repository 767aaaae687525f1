---
# Creates a new cluster on the inventory's machines. With holdfast_backup, it restores every object
# from that file. With holdfast_restore_from, it restores objects and volumes from that repository,
# and running it again resumes. The file /var/lib/holdfast/restoring marks such an unfinished run.
- name: Check for an existing cluster
  hosts: "control:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_pipelining: true
    holdfast_source: "{{ holdfast_backup | default('') }}"
  tasks:
    - name: Fail if the backup file is missing
      when: not holdfast_restore_from and (holdfast_source == '' or holdfast_source is not file)
      run_once: true
      ansible.builtin.fail:
        msg: "specify the backup: -e holdfast_backup=FILE (there is no file \"{{ holdfast_source }}\")"

    - name: Fail if a file with the repository's credentials is missing
      when: holdfast_restore_from != '' and item.value is not file
      run_once: true
      ansible.builtin.fail:
        msg: >-
          {{ 'holdfast_restore_password_file' if item.key == '--password-file' else 'holdfast_restore_files' }}:
          there is no file "{{ item.value }}"
      loop: "{{ holdfast_restore_credentials | dict2items }}"

    - name: Inspect the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: look
      vars:
        holdfast_restore: "{{ holdfast_restore_from or holdfast_source }}"

    - name: Check for an unfinished restore
      ansible.builtin.stat:
        path: /var/lib/holdfast/restoring
      register: holdfast_restoring

    - name: Fail if a cluster already exists
      when:
        - holdfast_machine.control | default(false)
        - not (holdfast_restore_from and holdfast_restoring.stat.exists)
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} has a cluster's data, which a restore does not overwrite: remove it
          first (reset.yml)

    - name: Mark the restore as unfinished
      when: holdfast_restore_from != ''
      block:
        - name: Create the data directory
          ansible.builtin.file:
            path: /var/lib/holdfast
            state: directory
            mode: "0700"

        - name: Create the marker
          ansible.builtin.copy:
            dest: /var/lib/holdfast/restoring
            content: ""
            mode: "0600"

- name: Create the cluster
  ansible.builtin.import_playbook: site.yml
  vars:
    holdfast_restore: "{{ '' if holdfast_restore_from | default('') else holdfast_backup }}"

- name: Restore from the repository
  hosts: "control:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_pipelining: true
    ansible_remote_tmp: /var/tmp
  tasks:
    - name: Restore the objects and volumes
      when: holdfast_restore_from != '' and not ansible_check_mode
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: restore
