# The result determines which of tepui_init_settings the host keeps.
- name: List the flags in node.toml
  ansible.builtin.shell: |
    [ -e {{ tepui_folder }}/node.toml ] || exit 0
    awk -F '[][ =]' '/^\[/ { part = $2 } /^[a-z]/ { print part "." $1 }
      /^defaults/ && !part { print "service.defaults"; print "cron.defaults" }' {{ tepui_folder }}/node.toml
  register: tepui_stored_flags
  changed_when: false
  check_mode: false
