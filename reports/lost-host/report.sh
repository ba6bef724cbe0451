# shellcheck shell=bash
# Fills template.md with the measured figures, and with the conditions that every report states.

declare -A facts

busy_ticks() { awk '$1 == "cpu" { print $2 + $3 + $4 + $7 + $8 + $9 }' /proc/stat; }

busy_cores() {
  local before
  before=$(busy_ticks)
  sleep 1
  awk -v ticks=$(($(busy_ticks) - before)) -v rate="$(getconf CLK_TCK)" \
    'BEGIN { printf "%.1f", ticks / rate }'
}

describe_host() {
  local processor gib
  processor=$(awk -F ': ' '/^model name/ { print $2; exit }' /proc/cpuinfo)
  gib=$(awk '$1 == "MemTotal:" { print int($2 / 1048576) }' /proc/meminfo)
  echo "${processor:-unknown processor}, $(nproc) cores, $gib GiB, Linux $(uname -r)"
}

# describe_commit CHECKOUT: ends in `+` if the code has uncommitted changes.
describe_commit() {
  local commit
  commit=$(git -C "$1" rev-parse --short=12 HEAD) || commit=unknown
  if [ -n "$(git -C "$1" status --porcelain -- . ':!reports/published' ':!*.md')" ]; then
    commit+=+
  fi
  echo "$commit"
}

# profile_of BINARY: `tepui-reports all --profile` overrides the result by TEPUI_PROFILE.
profile_of() {
  if [ -n "${TEPUI_PROFILE:-}" ]; then
    echo "$TEPUI_PROFILE"
    return
  fi
  case $1 in
    */release/tepui) echo release ;;
    */debug/tepui) echo dev ;;
    *) echo unknown ;;
  esac
}

# add_table_row TABLE CELL..
add_table_row() {
  local table=$1
  shift
  facts[$table]+="${facts[$table]:+$'\n'}|$(printf ' %s |' "$@")"
}

# keep_largest FACT NUMBER
keep_largest() {
  facts[$1]=$(printf '%s\n' "${facts[$1]:-0}" "$2" | LC_ALL=C sort -n | tail -n 1)
}

# move_data DIRECTORY: copies its input, but moves the rows after `<!-- data: FILE -->` into that
# file, as CSV.
move_data() {
  DIRECTORY=$1 awk '
    $1 == "<!--" && $2 == "data:" { file = ENVIRON["DIRECTORY"] "/" $3; next }
    file == "" { print; next }
    $0 == "" { file = ""; next }
    {
      gsub(/`/, ""); gsub(/"/, "\"\""); gsub(/^\| | \|$/, "\""); gsub(/ \| /, "\",\"")
      print >file
    }'
}

# write_report TEMPLATE FILE
write_report() {
  local text key
  text=$(<"$1")
  for key in "${!facts[@]}"; do
    text=${text//"{$key}"/"${facts[$key]}"}
  done
  [[ ! $text =~ \{[a-z_]+\} ]] || fail "the report has no value for ${BASH_REMATCH[0]}"
  text=$(move_data "$(dirname "$2")" <<<"$text")
  echo "$text" >"$2"
}
