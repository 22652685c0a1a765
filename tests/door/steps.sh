# shellcheck shell=bash
# Runs steps, logs them to tests/out, and totals their tests.

passed=0
failed=0
declare -A step_pids

say() { printf '\n\033[1m== %s\033[0m\n' "$*"; }

# step NAME COMMAND…: runs a step, prints its duration, and adds its tests to the totals. A step
# without a test summary counts as one test.
step() {
  local name=$1 began=$SECONDS log=$OUT/${1// /-}.log
  shift
  say "$name"
  "$@" 2>&1 | tee "$log"
  conclude "$name" "${PIPESTATUS[0]}" "$began" "$log"
}

# conclude NAME STATUS BEGAN LOG
conclude() {
  local name=$1 status=$2 began=$3 log=$4
  count "$log" "$status"
  if ((status == 0)); then
    printf -- '-- %s: ok, %d s\n' "$name" $((SECONDS - began))
  else
    printf -- '-- %s: FAILED (exit %d), %d s, log in %s\n' \
      "$name" "$status" $((SECONDS - began)) "${log#"$ROOT"/}"
  fi
  return "$status"
}

count() {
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
  passed=$((passed + good))
  failed=$((failed + bad))
}

# start_step NAME COMMAND…: runs a step in the background, until `finish_step`.
start_step() {
  "${@:2}" >"$OUT/${1// /-}.out" 2>&1 &
  step_pids[$1]=$!
}

# after_step NAME COMMAND…: runs the command when that background step has ended.
after_step() {
  tail --pid "${step_pids[$1]}" --follow /dev/null
  "${@:2}"
}

# finish_step NAME: prints a background step's output until it ends, and counts it. Its duration is the time waited.
finish_step() {
  local began=$SECONDS log=$OUT/${1// /-}.out pid=${step_pids[$1]}
  say "$1"
  # The pid of a step that ended long ago may be another process's by now.
  if jobs -rp | grep -qx "$pid"; then tail --pid "$pid" --follow --lines +1 "$log"; else cat "$log"; fi
  wait "$pid"
  conclude "$1" $? "$began" "$log"
}

# read_only COMMAND…: counts a failure if the command changes the work tree.
read_only() {
  local before
  before=$(git status --porcelain 2>/dev/null)
  "$@"
  [[ $(git status --porcelain 2>/dev/null) == "$before" ]] && return
  say "the checks changed the work tree, which they must not"
  git status --short
  failed=$((failed + 1))
}

print_totals() {
  printf '\n%d passed, %d failed\n' "$passed" "$failed"
  ((failed == 0))
}
