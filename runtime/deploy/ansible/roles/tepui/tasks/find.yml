# Sets tepui_helper to a master's host that can run commands, and tepui_known to the cluster's
# hosts.
- name: Query each master for the cluster's hosts
  ansible.builtin.shell: test -e {{ tepui_folder }}/node.toml && { {{ tepui_login }}; } && tepui hosts --json
  environment: "{{ tepui_environment }}"
  loop: "{{ tepui_master_hosts }}"
  delegate_to: "{{ item }}"
  run_once: true  # noqa: run-once[task]
  ignore_unreachable: true
  # Without this, run_once aborts the play if a master is unreachable, even though we ignore that
  # error.
  ignore_errors: true
  register: tepui_asked
  changed_when: "'Logged in' in tepui_asked.stderr | default('')"
  failed_when: false

- name: Choose a master
  vars:
    answers: "{{ tepui_asked.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0) | list }}"
  run_once: true  # noqa: run-once[task]
  block:
    - name: Require a reachable master
      ansible.builtin.assert:
        that: answers | length > 0
        fail_msg: >-
          No host in tepui_masters can reach a leader. A new cluster is created only if tepui_removed
          is empty, and all hosts are reachable, included in this run, and not yet in a cluster.
          {{ tepui_asked.results | map(attribute='stderr', default='') | join(' ') }}
        quiet: true
    - name: Store its response
      ansible.builtin.set_fact:
        tepui_helper: "{{ answers[0].item }}"
        tepui_known: "{{ answers[0].stdout_lines | map('from_json') | rejectattr('revoked') | list }}"
