# Sets tepui_helper, a master's host that can run commands, and tepui_known, the cluster's hosts.
- name: Ask each master for the cluster's hosts
  ansible.builtin.shell: test -e {{ tepui_folder }}/node.toml && { {{ tepui_login }}; } && tepui hosts --json
  environment: "{{ tepui_environment }}"
  loop: "{{ tepui_master_hosts }}"
  delegate_to: "{{ item }}"
  run_once: true  # noqa: run-once[task]
  ignore_unreachable: true
  # Without this, run_once ends the play for an unreachable master, although that is ignored.
  ignore_errors: true
  register: tepui_asked
  changed_when: "'Logged in' in tepui_asked.stderr | default('')"
  failed_when: false

- name: Choose a master
  vars:
    answers: "{{ tepui_asked.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0) | list }}"
  run_once: true  # noqa: run-once[task]
  block:
    - name: Require a master that answers
      ansible.builtin.assert:
        that: answers | length > 0
        fail_msg: >-
          No host in tepui_masters reaches a leading master. A new cluster is founded only if all
          hosts are reachable, in this run, and in no cluster, and tepui_removed is empty.
          {{ tepui_asked.results | map(attribute='stderr', default='') | join(' ') }}
        quiet: true
    - name: Remember its answer
      ansible.builtin.set_fact:
        tepui_helper: "{{ answers[0].item }}"
        tepui_known: "{{ answers[0].stdout_lines | map('from_json') | rejectattr('revoked') | list }}"
