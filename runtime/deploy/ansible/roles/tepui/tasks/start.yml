# On a new host, `tepui init` or `tepui join` has just written the file.
- name: Read the host's settings
  ansible.builtin.import_tasks: settings.yml

- name: Write node.toml  # noqa: risky-file-permissions (the units set them)
  ansible.builtin.template:
    src: node.toml.j2
    dest: "{{ tepui_folder }}/node.toml"
    # If the host already has node.toml, `join --no_start` only validates it. That requires the
    # host's identity, which determines the components that it may run.
    validate: >-
      sh -c 'trap "rm -r $0.d" EXIT; mkdir $0.d && cp $0 $0.d/node.toml
      && ln -s {{ tepui_folder }}/security $0.d && tepui join --no_start --work_dir=$0.d' %s
  diff: false

# This is a task rather than a handler, because an interrupted run would lose the handler. The file
# ansible.done is written last, so the next run repeats the restart.
- name: Restart with the new settings
  ansible.builtin.systemd: {name: tepui.target, state: restarted, enabled: true}
  when: not tepui_is_active or tepui_config_sum not in tepui_found.stdout_lines

- name: Wait until the host is in the cluster
  ansible.builtin.shell: |
    set -e
    tepui join
    {{ tepui_login if tepui_is_master else '' }}
    cd {{ tepui_folder }}
    echo {{ tepui_package_sha256 }} >ansible.package
    sha256sum node.toml >ansible.done
  environment: "{{ tepui_environment }}"
  changed_when: true
