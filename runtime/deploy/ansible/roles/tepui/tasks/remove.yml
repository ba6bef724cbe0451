- name: Refuse an address that another host has taken over
  ansible.builtin.assert:
    that: tepui_ip not in (tepui_hosts | map('extract', hostvars, 'tepui_ip') | select('defined') | list
      + tepui_hosts | map('extract', hostvars, 'ansible_host') | select('defined') | list + tepui_hosts)
    fail_msg: Another host also uses {{ tepui_ip }}. Remove that host from the inventory for this run.
    quiet: true

- name: Find the cluster
  ansible.builtin.import_tasks: find.yml

- name: Check whether the host's agent is running
  ansible.builtin.command: systemctl is-active tepui-agent  # noqa: command-instead-of-module
  register: tepui_running
  ignore_unreachable: true
  changed_when: false
  failed_when: false

# Revoke last, so that the next run repeats an interrupted removal. Exit code 3 means that the host
# has no agent, and 2 that its master never became a member.
- name: Drain the host, remove its master and revoke it
  ansible.builtin.shell: |
    set -e
    {% if tepui_running.rc | default(1) == 0 %}
    tepui drain {{ tepui_ip | quote }} --yes --wait --timeout={{ tepui_timeout }}s || [ $? = 3 ]
    {% endif %}
    {{ 'tepui masters remove %d || [ $? = 2 ]' % item.master if item.master else '' }}
    tepui hosts revoke {{ item.id | quote }} --yes
  environment: "{{ tepui_environment }}"
  delegate_to: "{{ tepui_helper }}"
  loop: "{{ tepui_known | selectattr('names', 'contains', tepui_ip) | list }}"
  register: tepui_removal
  changed_when: true

# This must follow the revocation. Otherwise the agent would restart and register with a new ID.
- name: Mark its agent gone
  ansible.builtin.command: tepui mark-gone {{ tepui_ip | quote }} --yes
  environment: "{{ tepui_environment }}"
  delegate_to: "{{ tepui_helper }}"
  register: tepui_gone
  changed_when: tepui_gone.rc == 0
  failed_when: tepui_gone.rc not in [0, 3]

# Keep the data, but rename its directory, because the host could not join again with it in place.
- name: Stop the host and move its data aside
  ansible.builtin.shell:
    cmd: systemctl disable --now tepui.target && systemctl stop tepui-master tepui-agent tepui-service tepui-cron
      && mv {{ tepui_folder }} {{ tepui_folder }}.removed-$(date +%Y%m%d-%H%M%S)  # noqa: command-instead-of-module
    removes: "{{ tepui_folder }}/node.toml"
  when: tepui_running is not unreachable

- name: Wait for the apps  # noqa: no-handler (the next host must wait)
  ansible.builtin.import_tasks: apps.yml
  when: tepui_removal is changed
