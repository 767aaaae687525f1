---
# Sets holdfast_token.stdout to a join command for this machine, which works once.
- name: Get a join token from the cluster
  block:
    - name: Create a join token
      ansible.builtin.command:
        argv: >-
          {{ [holdfast_command] + (['member', 'add'] if holdfast_lacks_control else ['token', 'create', '--uses=1'])
             + ['--ttl=1h', '--print-join-command'] }}
      delegate_to: "{{ holdfast_speaker }}"
      changed_when: true
      no_log: true
      register: holdfast_token
  rescue:
    - name: Report that there is no cluster to join
      ansible.builtin.fail:
        msg: "{{ holdfast_speaker }} has no cluster that the machine could join: run `holdfast get nodes` there to see why"
