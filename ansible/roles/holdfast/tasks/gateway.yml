---
# The node agent starts the gateway on a labelled node, and only when one is needed.
- name: Set or remove the Node's gateway label
  ansible.builtin.command:
    argv:
      - "{{ holdfast_command }}"
      - label
      - --overwrite
      - node
      - "{{ holdfast_name }}"
      - "holdfast.dev/gateway{{ '=true' if holdfast_is_gateway else '-' }}"
  delegate_to: "{{ holdfast_speaker }}"
  register: holdfast_labelled
  changed_when: "'not labeled' not in holdfast_labelled.stdout"

- name: Set the host ports that the gateway may take
  when: holdfast_gateway_host_ports is not none
  run_once: true
  ansible.builtin.command:
    argv:
      - "{{ holdfast_command }}"
      - annotate
      - --overwrite
      - namespace
      - kube-system
      - >-
        holdfast.dev/gateway-host-ports{{
        ('=' ~ holdfast_gateway_host_ports | join(',')) if holdfast_gateway_host_ports else '-' }}
  delegate_to: "{{ holdfast_speaker }}"
  register: holdfast_annotated
  changed_when: "'not annotated' not in holdfast_annotated.stdout"
