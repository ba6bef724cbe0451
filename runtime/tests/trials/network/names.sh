# shellcheck shell=bash
# Checks that apps and jobs find each other by name, and only within their group.

# expect TEXT COMMAND..: the output must contain the text. The exit code does not count.
expect() {
  local text=$1 output
  shift
  output=$("$@" 2>&1) || true
  [[ $output = *"$text"* ]] || fail "'$*' printed '$output' instead of '$text'"
}

# visit URL
visit() { outside curl -fsS --max-time 5 --cacert roots.pem "$@"; }

# sql APP SERVER QUERY: connects from the app's container, with that app's password.
sql() {
  # shellcheck disable=SC2016 # The container's shell expands them.
  tepui exec "$1" -- sh -c \
    'PGPASSWORD=$POSTGRES_PASSWORD PGCONNECT_TIMEOUT=5 psql -U postgres -h "$0" -Atc "$1"' "$2" "$3"
}

# expect_isolated CLIENT_GROUP SERVER_GROUP
expect_isolated() {
  local virtual own
  virtual=$(tepui network --json | outside jq -r ".apps[] | select(.id == \"/$2/db\") | .address")
  own=$(sql "/$2/db" db 'SELECT host(inet_server_addr())')
  expect 'could not translate host name' sql "/$1/db" "db.$2" 'SELECT 1'
  expect 'Connection refused' sql "/$1/db" "$virtual" 'SELECT 1'
  expect 'Connection refused' sql "/$1/db" "$own" 'SELECT 1'
}

deploy() {
  local group
  for group in shop blog; do
    outside openssl rand -hex 16 | tr -d '\n' | tepui secret set $group/db
    tepui run $group.yaml
    sql /$group/db db "CREATE TABLE orders AS SELECT 'an order of $group' AS item"
  done
  until_ok 60 visit https://shop.example/orders
  expect 'an order of shop' visit https://shop.example/orders
  expect 'https://shop.example/orders' visit -w '%{redirect_url}' http://shop.example/orders
  tepui domains
  checked 'a request passes HAProxy with HTTPS, nginx, the API and PostgreSQL'
}

check_groups() {
  expect 'an order of blog' sql /blog/db db 'SELECT item FROM orders'
  expect_isolated blog shop
  expect_isolated shop blog
  checked 'each group reaches only its own db'

  tepui run nightly.yaml
  expect 'an order of shop' tepui run --job nightly
  checked 'a job reaches db'

  outside sh -c '(cat blog.yaml; echo "allowFrom: [/shop]") | tepui run --yes -'
  until_ok 10 expect_password_error
  checked 'allowFrom admits another group'
}

# The server replies, but each group has its own password.
expect_password_error() { expect 'password authentication failed' sql /shop/db db.blog 'SELECT 1'; }
