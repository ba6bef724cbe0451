# shellcheck shell=bash
# Starts each project from nothing, with Docker Compose and with Tepui in turns.
# shellcheck disable=SC2154 # `trial` sets the variables.

declare -A pages=([django]=8082/order [forge]=8083/ [wordpress]=8081/wp-admin/install.php)

# median FILE COLUMN
median() { cut -d ' ' -f "$2" "$1" | sort -n | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }

with_docker() {
  local compose=(docker-compose --project-directory "$1")
  outside python3 first_response.py "http://127.0.0.1:${pages[$1]}" "${compose[@]}" up --wait
  quietly outside "${compose[@]}" down --volumes --timeout 0
  outside rm -rf "$1/data"
}

with_tepui() {
  outside python3 first_response.py "http://10.77.0.1:${pages[$1]}" tepui run "$1" --project "$1" --yes
}

task_ids() { tepui tasks --json | jq -r .task_id | sort; }

# run_unchanged PROJECT: prints the seconds.
run_unchanged() {
  local before
  before=$(task_ids)
  with_tepui "$1" | cut -d ' ' -f 1
  [ "$(task_ids)" = "$before" ] || fail "running $1 again has replaced a task"
}

has_no_volume() { [ -z "$(tepui volumes --json 2>/dev/null)" ]; }

remove() {
  local volume
  quietly tepui destroy --group "/$1" --yes
  for volume in $(tepui volumes --json | jq -r .name); do
    quietly tepui volumes wipe "$volume" --yes
  done
  until_ok 120 has_no_volume
}

compare_speed() {
  local project round returned docker tepui ratio unchanged
  for project in django forge wordpress; do
    for round in $(seq 0 "$rounds"); do
      # The first round fills the caches.
      [ "$round" != 1 ] || rm "$project".{docker,tepui,unchanged}
      with_docker $project >>$project.docker
      with_tepui $project >>$project.tepui
      run_unchanged $project >>$project.unchanged
      remove $project
    done
    # `up --wait` does not wait for a service without a health check, so responses are compared.
    returned=$(median $project.docker 1) docker=$(median $project.docker 2)
    tepui=$(median $project.tepui 2)
    unchanged=$(median $project.unchanged 1)
    ratio=$(awk -v a="$tepui" -v b="$docker" 'BEGIN { printf "%.2f", a / b }')
    add_table_row speed "\`$project\`" "$returned s" "$docker s" "$tepui s" "$ratio" "$unchanged s"
    [[ $ratio = 0.* || $ratio = 1.00 ]] || misses+=("$project answers later than with Docker")
    [[ $unchanged = 0.* ]] || misses+=("the unchanged file of $project takes $unchanged s")
    checked "$project: Docker $docker s, Tepui $tepui s"
  done
}
