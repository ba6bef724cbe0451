# The apps that write: plain files, a dump, and a named volume.
id: /live
volumes:
  shared: {size: 100Mi, backup: {every: 20s, keep: 15}}
apps:
  - id: files
    image: registry.example:5000/writer
    cpus: 0.02
    mem: 64Mi
    volumes: [{path: /data, size: 100Mi}]
    health: {cmd: test -e /data/changing.gz}
    backup: {every: 20s, keep: 15}
  - id: dump
    image: registry.example:5000/writer
    cpus: 0.02
    mem: 64Mi
    volumes: [{path: /data, size: 100Mi}]
    health: {cmd: test -e /data/changing.gz}
    backup:
      every: 20s
      keep: 15
      command: cd /data; tar -cf $TEPUI_BACKUP_DIR/dump.tar changing.gz records/*
      restoreCommand: tar -C /data -xf $TEPUI_BACKUP_DIR/dump.tar
  - id: named
    image: registry.example:5000/writer
    cpus: 0.02
    mem: 64Mi
    volumes: [{volume: shared, path: /data}]
    health: {cmd: test -e /data/changing.gz}
