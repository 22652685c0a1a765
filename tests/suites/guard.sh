# shellcheck shell=bash
# Counts the instructions of the hot paths (`tests/src/bin/instructions.rs`) and compares them with a baseline.
# Unlike time, the count does not depend on load.

GUARD_BASELINE=tests/guard/baseline.tsv
GUARD_PATHS=(ingest packet part playlist)
GUARD_TOLERANCE_PERCENT=10

describe guard --record '15 s' \
  "Fails if a hot path takes over $GUARD_TOLERANCE_PERCENT % more instructions than its baseline, or less than half."
run_guard() {
  local action=compare_instructions
  has record && action=record_instructions
  step "set up guard" need_apt valgrind=valgrind && step build build_program headwater-tests instructions &&
    step guard "$action"
}

# instructions_of_run PATH TIMES: prints the instruction count of a run without its setup; fails if there is none.
instructions_of_run() {
  local output binary=$CARGO_TARGET_DIR/debug/instructions
  if output=$(valgrind --tool=callgrind --callgrind-out-file=/dev/null --toggle-collect='instructions::counted::<*' \
    "$binary" "$1" "$2" 2>&1); then
    sed -nE 's/.*Collected : ([0-9]+).*/\1/p' <<<"$output" | grep . && return
  fi
  printf '%s\n' "$output" >&2
  return 1
}

# instructions_per_unit PATH TIMES UNITS: uses the difference of two runs, which cancels the cost of the first times.
instructions_per_unit() {
  local few many
  few=$(instructions_of_run "$1" "$2") || return
  many=$(instructions_of_run "$1" $((3 * $2))) || return
  echo $(((many - few) / (2 * $2 * $3)))
}

instructions_of() {
  case $1 in
    ingest) instructions_per_unit ingest 600 1 ;;
    packet) instructions_per_unit packet 20 $((16 * 9)) ;;
    part) instructions_per_unit part 20 1 ;;
    playlist) instructions_per_unit playlist 100 1 ;;
  esac
}

record_instructions() {
  local path now lines=()
  for path in "${GUARD_PATHS[@]}"; do
    now=$(instructions_of "$path") || return
    lines+=("$path"$'\t'"$now")
  done
  printf '%s\n' "${lines[@]}" | tee "$GUARD_BASELINE"
}

compare_instructions() {
  local path was now status=0
  for path in "${GUARD_PATHS[@]}"; do
    was=$(awk -F'\t' -v path="$path" '$1 == path { print $2 }' "$GUARD_BASELINE")
    if ! now=$(instructions_of "$path"); then
      echo "$path: could not be measured"
    elif [[ -z $was ]]; then
      echo "$path: $now instructions, no baseline: run tests/run guard --record"
    elif ((now * 100 > was * (100 + GUARD_TOLERANCE_PERCENT))); then
      echo "$path: $now instructions, baseline $was: grew by more than $GUARD_TOLERANCE_PERCENT %"
    elif ((now * 2 < was)); then
      echo "$path: $now instructions, baseline $was: less than half." \
        "If the path still does all its work, run tests/run guard --record"
    else
      echo "$path: $now instructions, baseline $was"
      continue
    fi
    status=1
  done
  return "$status"
}
