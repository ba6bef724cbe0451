# shellcheck shell=bash
# Host 4 is outside of the cluster, and has the registry and the S3 server. That is SeaweedFS, which
# `micromamba create -p DIR -c conda-forge seaweedfs` installs as DIR/bin/weed.
# shellcheck disable=SC2034,SC2154 # The trials and the sourced files share the variables.

# shellcheck source=../operations/cluster.sh
. "$here/../operations/cluster.sh"

client=current
place=s3:https://s3.example/bucket/prod
settings+=' --set agent.insecure_registries=registry.example:5000'

# prepare TEPUI [PACKAGE]..: call it before hosts_up.
prepare() {
  weed=$(command -v "${WEED:-weed}") || fail 'install SeaweedFS, or set WEED: see setup.sh'
  weed=$(realpath "$weed")
  hosts_root postgresql-15 gosu docker-registry jq openssl restic
  [ $# = 1 ] || hosts_root "${@:2}"
  [ -n "${HOSTS_DIR:-}" ] || return 0
  package current "$1"
  mask_postgres
  ln -s /dev/null "$HOSTS_DIR/layer/etc/systemd/system/docker-registry.service"
}

# make_certificate DOMAIN: writes DOMAIN.crt and DOMAIN.key.
make_certificate() {
  quietly openssl req -x509 -newkey rsa:2048 -nodes -keyout "$1.key" -out "$1.crt" \
    -subj "/CN=$1" -addext "subjectAltName=DNS:$1" -addext basicConstraints=critical,CA:FALSE
}

# Stands in for public DNS and a public CA.
connect_outside() {
  on "$1" 'echo 10.77.0.4 registry.example s3.example >>/etc/hosts
    cat >>/etc/ssl/certs/ca-certificates.crt' <s3.example.crt
}

start_storage() {
  local file id secret
  id=$(openssl rand -hex 10) secret=$(openssl rand -hex 20)
  printf '%s\n' "$id" "$secret" >secrets
  echo "export AWS_ACCESS_KEY_ID=$id AWS_SECRET_ACCESS_KEY=$secret" >credentials
  cat >s3.json <<END_OF_FILE
{"identities": [{"name": "backups", "actions": ["Admin", "Read", "Write", "List"],
  "credentials": [{"accessKey": "$id", "secretKey": "$secret"}]}]}
END_OF_FILE
  make_certificate s3.example
  connect_outside 4
  for file in "$weed" s3.json s3.example.{crt,key}; do put 4 "$file" "/srv/s3/${file##*/}"; done
  on 4 mkdir -p /var/lib/objects /srv/s3/index
  # The indexes are on a disk that never fills up. SeaweedFS confirms an upload whose index entry
  # it could not write, and loses that object when it restarts.
  on 4 systemd-run --quiet --unit storage --working-directory /srv/s3 -p Restart=always \
    "/srv/s3/${weed##*/}" server -master.telemetry=false -ip 127.0.0.1 -dir /var/lib/objects \
    -master.dir index -volume.dir.idx index -master.volumeSizeLimitMB 256 -volume.max 64 \
    -s3 -s3.config s3.json -s3.ip.bind 10.77.0.4 -s3.port 443 \
    -s3.cert.file s3.example.crt -s3.key.file s3.example.key
  eventually on 4 curl -sS --max-time 5 https://s3.example/
}

start_registry() {
  local file
  for file in push-images writer ../registry.sh ../network/api.py \
    ../../host/programs/postgres/entrypoint.sh; do
    put 4 "$here/$file" "/srv/trial/${file##*/}"
  done
  printf '%s\n' 'version: 0.1' 'http: {addr: ":5000"}' \
    'storage: {filesystem: {rootdirectory: /srv/images}}' | on 4 'cat >/srv/registry.yml'
  on 4 systemd-run --quiet --unit registry docker-registry serve /srv/registry.yml
  eventually on 4 curl -fsS http://localhost:5000/v2/
  quietly on 4 /srv/trial/push-images
}

make_site_cluster() {
  local host
  start_storage
  start_registry
  checked 'the S3 server and the registry run'
  for host in 1 2 3; do connect_outside $host; done
  make_cluster current
}

# Leaves the recovery key in the current directory, and neither it nor the credentials on the host.
enable_backups() {
  put 1 credentials /root/credentials
  on 1 "cd && . ./credentials && rm credentials
    timeout $wait_limit tepui backups enable $place --recovery-key-file recovery.key --yes"
  on 1 'cd && cat recovery.key && rm recovery.key' >recovery.key
}

# Boots an empty host, and installs the package.
new_host() {
  host_up "$1"
  connect_outside "$1"
  install_on "$1" current
}

# Gives a host what the operator has kept outside of the cluster.
bring_keys() {
  put "$1" credentials /root/credentials
  put "$1" recovery.key /root/recovery.key
}

# list_backups NAME: prints one JSON object for each backup, with `taken_at` in milliseconds.
list_backups() {
  tepui volumes backups "$1" --json |
    jq -c '.taken_at |= (.[:19] + "Z" | fromdate) * 1000 + (.[20:23] | tonumber)'
}
