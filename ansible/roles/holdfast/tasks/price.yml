---
# Sets the Node's price to holdfast_cost, or removes it if that is empty. An annotation needs no
# restart of the agent, unlike a change to holdfast_labels.
- name: Set or remove the Node's price
  ansible.builtin.command:
    argv:
      - "{{ holdfast_command }}"
      - annotate
      - --overwrite
      - node
      - "{{ holdfast_name }}"
      - "holdfast.dev/cost{{ ('=' ~ holdfast_cost) if holdfast_cost else '-' }}"
    expand_argument_vars: false # A price such as $3/h is not a variable.
  delegate_to: "{{ holdfast_speaker }}"
  register: holdfast_priced
  changed_when: "'not annotated' not in holdfast_priced.stdout"
