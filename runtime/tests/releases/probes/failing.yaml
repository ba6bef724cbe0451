# A definition in YAML.
id: /new/yaml
cmd: exit 1
rollout: {deadlineSeconds: 10}
