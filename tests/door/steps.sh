# shellcheck shell=bash
# Runs steps, logs them to tests/out, and totals their tests.

passed=0
failed=0

say() { printf '\n\033[1m== %s\033[0m\n' "$*"; }

# step NAME COMMAND…: runs a step, prints its duration, and adds its tests to the totals. A step
# without a test summary counts as one test.
step() {
  local name=$1 began=$SECONDS status log=$OUT/${1// /-}.log
  shift
  say "$name"
  "$@" 2>&1 | tee "$log"
  status=${PIPESTATUS[0]}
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

# report STATUS FILE: the result of a step that ran in the background.
report() {
  cat "$2"
  return "$1"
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
