- name: Wait until the apps are healthy again
  ansible.builtin.command: tepui check app_short
  environment: "{{ tepui_environment }}"
  delegate_to: "{{ tepui_helper }}"
  register: tepui_apps
  until: tepui_apps.rc == 0
  retries: "{{ tepui_timeout | int // 2 }}"
  delay: 2
  changed_when: false
  when: tepui_wait_for_apps | bool
