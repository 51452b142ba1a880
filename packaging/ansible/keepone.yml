---
# ansible-playbook -i inventory.yml keepone.yml
- name: Install keepone
  hosts: "{{ keepone_group | default('keepone') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - keepone
