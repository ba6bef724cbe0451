# Makes the cluster match the inventory: ansible-playbook -i inventory.yml site.yml
- name: Create the cluster and add new hosts
  hosts: tepui_masters:tepui_agents:!tepui_removed
  become: true
  gather_facts: false
  roles: [tepui]

- name: Remove hosts
  hosts: tepui_removed
  become: true
  gather_facts: false
  serial: 1
  tasks:
    - name: Remove this host
      ansible.builtin.import_role: {name: tepui, tasks_from: remove}
      when: not ansible_check_mode

# The first play sorted the outdated hosts into these groups. A master that is down is upgraded
# first, because no other master may restart until it is back.
- name: Upgrade the masters, the leader last
  hosts: tepui_outdated_silent:tepui_outdated_follower:tepui_outdated_leader
  become: true
  gather_facts: false
  serial: 1
  tasks:
    - name: Upgrade this master
      ansible.builtin.import_role: {name: tepui, tasks_from: upgrade}

- name: Upgrade the agents
  hosts: tepui_outdated_agent
  become: true
  gather_facts: false
  serial: "{{ tepui_batch | default(1) }}"
  any_errors_fatal: true
  tasks:
    - name: Upgrade this agent
      ansible.builtin.import_role: {name: tepui, tasks_from: upgrade}
