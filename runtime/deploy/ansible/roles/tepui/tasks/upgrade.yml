- name: Wait until all other masters vote
  ansible.builtin.command: tepui masters --json
  environment: "{{ tepui_environment }}"
  register: tepui_votes
  until: >-
    tepui_votes.rc == 0 and tepui_votes.stdout_lines | map('from_json') | rejectattr('address', 'match', tepui_own_address)
    | map('dict2items') | flatten | selectattr('key', 'in', ['answers', 'votes']) | map(attribute='value') is all
  retries: "{{ tepui_timeout | int // 2 }}"
  delay: 2
  changed_when: false
  when: tepui_is_master

# A downgrade also takes a backup, which would replace the one from before the upgrade if we kept
# only the newest.
- name: Take a backup, and keep the last three  # noqa: risky-shell-pipe (dash has no pipefail)
  ansible.builtin.shell: |
    set -e
    install -d -m 700 /var/backups/tepui-ansible
    cd /var/backups/tepui-ansible
    tepui masters save "$(date -u +%Y%m%d-%H%M%S).tepui"
    printf '%s\n' *.tepui | head -n -3 | xargs rm -f
  environment: "{{ tepui_environment }}"
  changed_when: true
  when: tepui_is_master and tepui_package_sha256 not in tepui_found.stdout_lines

# An app that is already unhealthy must not block the upgrade.
- name: Check whether the apps are healthy
  ansible.builtin.command: tepui check app_short
  environment: "{{ tepui_environment }}"
  delegate_to: "{{ tepui_helper }}"
  register: tepui_apps_before
  changed_when: false
  failed_when: false

# Installing the package restarts the running units.
- name: Install the new package
  ansible.builtin.include_tasks: install.yml
  when: tepui_package_sha256 not in tepui_found.stdout_lines

- name: Start the upgraded host
  ansible.builtin.import_tasks: start.yml

- name: Wait for the apps
  ansible.builtin.import_tasks: apps.yml
  when: tepui_apps_before.rc == 0
