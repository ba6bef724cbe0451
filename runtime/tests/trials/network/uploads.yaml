id: /shop/uploads
image: registry.example:5000/python
cmd: exec python3 -m http.server
cpus: 0.1
mem: 64
volumes: [{path: /uploads, size: 10}]
backup: {every: daily, keep: 30}
