---
# Runs `holdfast restore` on holdfast_speaker, the control node that runs cluster commands. The
# credentials are copied to a directory in memory that only root can read, and deleted afterwards.
- name: Fail if a machine was not installed
  when: holdfast_speaker not in ansible_play_hosts
  run_once: true
  ansible.builtin.fail:
    msg: "nothing was restored, because {{ holdfast_speaker }} failed: run this playbook again"

- name: Restore from the repository
  when: inventory_hostname == holdfast_speaker
  block:
    - name: Create the directory for the credentials
      ansible.builtin.file:
        path: /run/holdfast-restore
        state: directory
        mode: "0700"

    - name: Copy the credentials
      ansible.builtin.copy:
        src: "{{ item.value | realpath }}"
        dest: "/run/holdfast-restore/{{ item.key }}"
        mode: "0600"
      loop: "{{ holdfast_restore_credentials | dict2items }}"
      diff: false

    # Ansible's `environment` would show them on a command line.
    - name: Copy the S3 credentials from the administrator's environment
      ansible.builtin.copy:
        dest: /run/holdfast-restore/environment
        content: |
          {% for name in ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY', 'AWS_DEFAULT_REGION'] if holdfast_restore_from is match('s3:') %}
          export {{ name }}={{ lookup('ansible.builtin.env', name) | quote }}
          {% endfor %}
          [ ! -e /etc/holdfast/proxy.env ] || { set -a; . /etc/holdfast/proxy.env; }
          exec "$@"
        mode: "0600"
      no_log: true

    - name: Restore the objects, and wait for the data of the volumes
      ansible.builtin.command:
        argv: >-
          {{ ['sh', '/run/holdfast-restore/environment', holdfast_command, 'restore', '--yes', '--from', holdfast_restore_from]
             + holdfast_restore_credentials | map('regex_replace', '^(.+)$', '\1=/run/holdfast-restore/\1') | list
             + holdfast_restore_arguments }}
      changed_when: true
      register: holdfast_restored

    - name: Print what was restored
      ansible.builtin.debug:
        msg: "{{ holdfast_restored.stdout_lines + holdfast_restored.stderr_lines }}"
  always:
    - name: Delete the credentials
      ansible.builtin.file:
        path: /run/holdfast-restore
        state: absent

- name: Mark the restore as finished
  ansible.builtin.file:
    path: /var/lib/holdfast/restoring
    state: absent
