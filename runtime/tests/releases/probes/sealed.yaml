# An app with every kind of sealed value.
id: /vault/app
instances: 0
image: vault/app:3
sealedEnv: {KEY: sealed-välue}
sealedFiles:
  - {path: /etc/key, base64: AAEC, owner: "33:34", mode: "0440"}
  - path: /etc/vault
    entries:
      bin: {directory: true}
      bin/run: {content: "true", executable: true}
      link: {link: motd}
      motd: {content: Hello}
  - {path: /var/cache/vault, scratch: true, entries: {motd: {content: Hello}}}
