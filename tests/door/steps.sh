# shellcheck shell=bash
# Runs steps, logs them to tests/out, and enters each in the run's record, which `report.sh` sums up.

declare -A step_pids

say() { printf '\n\033[1m== %s\033[0m\n' "$*"; }

log_of() { echo "$OUT/${1// /-}.log"; }

# step NAME COMMAND…: runs a step, and prints its output as it comes.
step() {
  say "$1"
  measured "$@" 2>&1 | tee "$(log_of "$1")"
  conclude "$1" "${PIPESTATUS[0]}"
}

# quiet_step NAME COMMAND…: prints the output in one piece at the end, for steps that run side by side.
quiet_step() {
  local status
  echo "-- $1: started"
  measured "$@" >"$(log_of "$1")" 2>&1
  status=$?
  {
    flock 9
    say "$1"
    cat "$(log_of "$1")"
    conclude "$1" "$status"
  } 9>"$RUN/output.lock"
}

# start_step NAME COMMAND…: runs a step in the background, until `finish_step`.
start_step() {
  echo "-- $1: started"
  : >"$(log_of "$1")"
  measured "$@" >>"$(log_of "$1")" 2>&1 &
  step_pids[$1]=$!
}

# finish_step NAME: prints a background step's output until it ends.
finish_step() {
  local log pid=${step_pids[$1]}
  log=$(log_of "$1")
  say "$1"
  # The pid of a step that ended long ago may be another process's by now.
  if jobs -rp | grep -qx "$pid"; then tail --pid "$pid" --follow --lines +1 "$log"; else cat "$log"; fi
  wait "$pid"
  conclude "$1" $?
}

# measured NAME COMMAND…: notes the command's wall time, and the CPU time of all its processes.
measured() (
  local TIMEFORMAT='%1R %1U %1S' LC_NUMERIC=C
  { time { ("${@:2}") 2>&3 3>&-; }; } 3>&2 2>"$RUN/${1//\//-}.times"
)

# conclude NAME STATUS: adds a line to the record: name, wall and CPU seconds, passed and failed tests.
conclude() {
  local name=$1 status=$2 log wall cpu
  log=$(log_of "$name")
  read -r wall cpu < <(tail -n 1 "$RUN/${name//\//-}.times" | awk '{ printf "%.0f %.0f\n", $1, $2 + $3 }')
  printf '%s\t%d\t%d\t%s\n' "$name" "$wall" "$cpu" "$(count_tests "$log" "$status")" >>"$RUN/record"
  if ((status == 0)); then
    printf -- '-- %s: ok, %d s\n' "$name" "$wall"
  else
    printf -- '-- %s: FAILED (exit %d), %d s, log in %s\n' "$name" "$status" "$wall" "${log#"$ROOT"/}"
  fi
  return "$status"
}

# count_tests LOG STATUS: prints how many tests passed and failed. A step without a summary counts as one test.
count_tests() {
  local log=$1 status=$2 good bad plain
  plain=$(sed 's/\x1b\[[0-9;]*m//g' "$log")
  # The summary lines of nextest and of node's test runner.
  good=$(grep -E '^ *Summary \[|^(#|ℹ) pass ' <<<"$plain" |
    sed -nE 's/.*[ :.]([0-9]+) passed.*/\1/p; s/^(#|ℹ) pass ([0-9]+)$/\2/p' | paste -sd+)
  bad=$(grep -E '^ *Summary \[|^(#|ℹ) fail ' <<<"$plain" |
    sed -nE 's/.*[ ;,]([0-9]+) failed.*/\1/p; s/^(#|ℹ) fail ([0-9]+)$/\2/p' | paste -sd+)
  good=$((${good:-0}))
  bad=$((${bad:-0}))
  if ((status == 0 && good == 0)); then good=1; fi
  if ((status != 0 && bad == 0)); then bad=1; fi
  printf '%d\t%d' "$good" "$bad"
}

# read_only COMMAND…: fails a step if the command changes the work tree.
read_only() {
  local before
  before=$(git status --porcelain 2>/dev/null)
  "$@"
  [[ $(git status --porcelain 2>/dev/null) == "$before" ]] || step "work tree" report_changes
}

report_changes() {
  echo "the work tree changed during the checks, which must not write to it:"
  git status --short
  return 1
}

# end_processes PID…: ends these processes and their descendants. Ctrl-C does not reach those in the background.
end_processes() {
  local pid children
  for pid in "$@"; do
    read -ra children < <(cat "/proc/$pid"/task/*/children 2>/dev/null)
    kill "$pid" 2>/dev/null
    end_processes "${children[@]}"
  done
}

# Makes $RUN, the folder of this run's own files, so that two runs can share a checkout.
begin_run() {
  RUN=$(mktemp -d) || exit 1
  : >"$RUN/record"
  trap end_run EXIT
  # Test runners catch Ctrl-C and exit as after a failure, upon which bash would go on to the next step.
  trap 'say interrupted; exit 130' INT
}

end_run() {
  local background
  mapfile -t background < <(jobs -rp)
  end_processes "${background[@]}"
  rm -rf "$RUN"
}
