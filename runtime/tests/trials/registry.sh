# shellcheck shell=bash
# Builds images from a test host's Debian packages, and pushes them to the registry on that host.
# The host must have jq, nginx and PostgreSQL 15.
registry=http://localhost:5000/v2
oci=application/vnd.oci.image

# push_blob IMAGE FILE TYPE: prints the blob's descriptor.
push_blob() {
  local digest upload
  digest=sha256:$(sha256sum "$2" | cut -d ' ' -f 1)
  upload=$(curl -fsS -X POST -w '%header{location}' "$registry/$1/blobs/uploads/")
  curl -fsS -T "$2" "$upload&digest=$digest"
  jq -n --arg type "$oci.$3" --arg digest "$digest" --argjson size "$(stat -c %s "$2")" \
    '{mediaType: $type, $digest, $size}'
}

# push_image NAME TAG CONFIG PATH..: the image has these paths, a shell, and their libraries.
push_image() {
  local name=$1 tag=$2 config=$3 layer
  shift 3
  set -- "$@" /bin/sh /usr/bin/env /etc/{passwd,group,nsswitch.conf}
  find -L "$@" -type f \( -executable -o -name '*.so' \) -exec ldd {} + >libraries 2>&1 || true
  { printf '%s\n' "$@" && grep -oP '/\S+(?= \(0x)' libraries; } | sort -u | cut -c 2- >files
  tar -C / -chf layer.tar --hard-dereference --exclude 'config-3*' -T "$PWD/files"
  tar -C / -rf layer.tar --no-recursion tmp run var/lib/nginx var/log/nginx
  layer=$(push_blob "$name" layer.tar layer.v1.tar)
  jq -n --argjson config "$config" --argjson layer "$layer" '{architecture: "amd64", os: "linux",
    config: ($config + {Env: ["PATH=/usr/sbin:/usr/bin:/bin:/usr/lib/postgresql/15/bin"]}),
    rootfs: {type: "layers", diff_ids: [$layer.digest]}}' >config.json
  config=$(push_blob "$name" config.json config.v1+json)
  jq -n --argjson config "$config" --argjson layer "$layer" --arg type "$oci.manifest.v1+json" \
    '{schemaVersion: 2, mediaType: $type, $config, layers: [$layer]}' |
    curl -fsS -X PUT -H "Content-Type: $oci.manifest.v1+json" --data-binary @- \
      "$registry/$name/manifests/$tag"
}
