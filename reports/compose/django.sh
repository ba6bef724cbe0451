# shellcheck shell=bash
# Takes the Django project through releases and lost hosts, while visitors place orders.
# shellcheck disable=SC2154,SC2034 # `trial` sets the variables, and reads `facts`.

# Orders a second.
rate=5
# The host of the load balancer that the visitors use.
entry=1

deploy() { tepui run "$1" --project "$1" --yes "${@:2}"; }

edit() { on 4 "cd /srv/trial/django && $1"; }

sql() { tepui exec /django/db -- psql -U postgres -Atc "$1"; }

orders() { on 4 grep -c ' ok /media/' /srv/trial/load.log || true; }

has_orders() { [ "$(orders)" -ge "$1" ]; }

more_orders() { until_ok 120 has_orders $(($(orders) + 10)); }

start_load() {
  on 4 ': >/srv/trial/load.log'
  on 4 systemd-run --quiet --unit load -p StandardOutput=append:/srv/trial/load.log \
    python3 /srv/trial/load.py "http://10.77.0.$entry:8082/order" $rate new
  more_orders
}

# Adds the confirmed orders to confirmed.ids, and sets $sent and $failed.
stop_load() {
  on 4 systemctl stop load
  on 4 cat /srv/trial/load.log >load.log
  awk '$4 == "ok" { sub("/media/", "", $5); print $5 }' load.log >>confirmed.ids
  sent=$(wc -l <load.log)
  failed=$(awk '$4 != "ok"' load.log | wc -l)
}

# missing_orders FILE: counts the ids in that file that the database lacks.
missing_orders() {
  sql 'SELECT id FROM auth_group' | sort >stored.ids
  sort "$1" | comm -23 - stored.ids | wc -l
}

# under_load TITLE may-fail|must-pass FUNCTION
under_load() {
  local start lost
  start_load
  start=$SECONDS
  "$3"
  start=$((SECONDS - start))
  more_orders
  stop_load
  lost=$(missing_orders confirmed.ids)
  add_table_row releases "$1" "$start s" "$sent" "$failed" "$lost"
  if [[ $lost != 0 || ($2 = must-pass && $failed != 0) ]]; then
    awk '$4 != "ok"' load.log | head >&2
    misses+=("$1: $failed requests failed, and $lost orders were lost")
  fi
  checked "$1: $failed of $sent requests failed"
}

# add_migration NAME SQL
add_migration() {
  on 4 "cat >/srv/trial/django/app/shop/migrations/$1.py" <<END_OF_FILE
from django.db import migrations

class Migration(migrations.Migration):
    dependencies = [$3]
    operations = [migrations.RunSQL("$2")]
END_OF_FILE
}

migrate() {
  edit "mkdir app/shop/migrations && touch app/shop/migrations/__init__.py app/shop/__init__.py
    echo 'INSTALLED_APPS += [\"shop\"]' >>app/shop/settings.py"
  add_migration 0001_coupons 'CREATE TABLE coupons (id int)' ''
  quietly deploy django
  quietly sql 'SELECT * FROM coupons'
}

fail_to_migrate() {
  local output
  add_migration 0002_broken 'DROP TABLE vouchers' '("shop", "0001_coupons")'
  ! output=$(deploy django 2>&1) || fail 'a broken migration was deployed'
  grep -q 'table "vouchers" does not exist' <<<"$output" || fail "the error is not shown: $output"
  edit 'rm app/shop/migrations/0002_broken.py'
}

edit_nginx() {
  edit "sed -i 's|root /srv;|& location = /edited { return 200; }|' nginx/shop.conf"
  quietly deploy django
  quietly outside curl -fsS "http://10.77.0.$entry:8082/edited"
}

rename_service() {
  edit 'sed -i s/web_app/site/ compose.yaml nginx/shop.conf'
  quietly deploy django
  quietly outside curl -fsS "http://10.77.0.$entry:8082/media/$(head -n 1 confirmed.ids)"
}

# host_of VOLUME
host_of() { tepui volumes "/django/$1" --json | jq -r 'select(.named.current).host' | sed 's/.*\.//'; }

is_unreachable() { tepui agents | grep -q "unreachable *host$1"; }

serves_orders() { outside curl -fsS --max-time 5 "http://10.77.0.$entry:8082/order"; }

# restore_from HOST: restores the project's volumes that were there.
restore_from() {
  local volume
  for volume in pg-data media; do
    [ "$(host_of $volume)" != "$1" ] || quietly tepui volumes restore "/django/$volume" --yes
  done
}

lose_host() {
  host_off "$victim"
  until_ok 120 is_unreachable "$victim"
  restore_from "$victim"
  until_ok 300 serves_orders
}

back_up() {
  local volume
  for volume in pg-data media static; do quietly tepui volumes backup "/django/$volume"; done
}

lose_hosts() {
  local database start lost
  database=$(host_of pg-data)
  victim=$(host_of media)
  [ "$victim" != "$database" ] || victim=$((database % 3 + 1))
  entry=$((6 - database - victim))
  back_up
  under_load 'A lost host, without the database' may-fail lose_host
  host_up "$victim"
  until_ok 300 masters_answer
  # The copy of a running database is not consistent, so stop it for this backup.
  quietly tepui scale /django/db 0 --yes
  back_up
  quietly tepui scale /django/db 1 --yes
  cp confirmed.ids saved.ids
  start_load
  stop_load
  victim=$database
  start=$SECONDS
  lose_host
  lost=$(missing_orders saved.ids)
  facts[restore]=$((SECONDS - start))
  facts[saved]=$(wc -l <saved.ids)
  facts[lost]=$lost
  [ "$lost" = 0 ] || misses+=("$lost orders from before the backup were lost")
  checked 'the database is restored on another host'
}

masters_answer() { tepui status | grep -q '3 of 3 answer'; }

release_under_load() {
  under_load 'A release with a migration' must-pass migrate
  under_load 'A failing migration' must-pass fail_to_migrate
  under_load 'An edited nginx file' must-pass edit_nginx
  under_load 'A renamed service' may-fail rename_service
  lose_hosts
}
