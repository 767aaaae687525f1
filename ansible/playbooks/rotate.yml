---
# Issues new certificates to the administrator and all nodes, then revokes the old certificates and
# all join tokens. Pods keep running. Control nodes only need a restart, because they generate new
# keys at each start. Then it rotates the keys in holdfast_rotate, such as the CA. The inventory
# group holdfast_asked contains the one control node that runs cluster commands.
- name: Record the start time
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
  tasks:
    - name: Record the start time
      ansible.builtin.set_fact:
        holdfast_began: "{{ now().timestamp() }}"

- name: Inspect the machines
  hosts: "control:nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  become: true
  gather_facts: false
  vars: &connection
    ansible_pipelining: true
  tasks:
    - name: Inspect the machine
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: machine

    - name: Check the machine's release
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: require_commands

    - name: Check the list of keys
      ansible.builtin.assert:
        that: holdfast_rotate is subset(['ca', 'token-key', 'encryption-key'])
        fail_msg: holdfast_rotate must be a list of ca, token-key and encryption-key
        quiet: true

- name: Restart the control nodes, one at a time
  hosts: "control:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  serial: 1
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Restart the control node
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: restart

- name: Rejoin the nodes, one at a time
  hosts: "nodes:&{{ groups | holdfast.cluster.cluster_group(holdfast_cluster | default('')) }}"
  serial: 1
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Rejoin the node
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: rejoin

- name: Revoke the old credentials
  hosts: holdfast_asked
  become: true
  gather_facts: false
  vars: *connection
  tasks:
    - name: Fetch the administrator's new kubeconfig
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: kubeconfig

    - name: Revoke the administrator's older certificates
      ansible.builtin.import_role:
        name: holdfast.cluster.holdfast
        tasks_from: revoke
      vars:
        holdfast_revoked: holdfast-admin

    - name: Revoke all join tokens
      ansible.builtin.command:
        argv: [/usr/local/bin/holdfast, token, revoke, --all]
      register: holdfast_tokens
      changed_when: holdfast_tokens.stdout != ''

    - name: Rotate the keys
      when: holdfast_rotate | length > 0
      block:
        # The old CA's key can decrypt a token key that was made before it is retired.
        - name: Rotate the CA
          when: "'ca' in holdfast_rotate"
          ansible.builtin.command:
            argv: "{{ ['/usr/local/bin/holdfast', 'cluster', 'rotate-ca'] + holdfast_rotate_ca_flags }}"
          changed_when: true

        - name: Rotate the token signing key
          when: "'token-key' in holdfast_rotate"
          ansible.builtin.command:
            argv: >-
              {{ ['/usr/local/bin/holdfast', 'cluster', 'rotate-token-key']
                 + holdfast_rotate_token_key_flags }}
          changed_when: true

        - name: Rotate the encryption key
          when: "'encryption-key' in holdfast_rotate"
          ansible.builtin.command:
            argv: [/usr/local/bin/holdfast, cluster, rotate-key]
          changed_when: true
      always:
        - name: Fetch the kubeconfig that trusts the new CA
          ansible.builtin.import_role:
            name: holdfast.cluster.holdfast
            tasks_from: kubeconfig
