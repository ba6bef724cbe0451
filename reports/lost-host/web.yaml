id: /shop/web
cmd: python3 -m http.server $PORT0
instances: 3
cpus: 0.1
mem: 64
healthChecks: [{protocol: HTTP, path: /, intervalSeconds: 2}]
