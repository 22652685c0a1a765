# shellcheck shell=bash
# Tests with browsers, encoders and players: the specs, which are the files of tests/e2e/specs.

# A spec gets the machine to itself, unless it is in one of these lists. These check neither frame rates nor latency,
# so the two lists run side by side. Those of the second list need little CPU.
E2E_UNTIMED=(check console dash rewind-cluster data manual operations package pages rewind rooms sale sale-bidder
  sale-clerk screens studio tutorial vendors)
E2E_LIGHT=(access api asleep auction-house badlink deploy devices element events https-load journey openid record
  recorded reference remotes renewal resume sale-api settings settings-outages sources subsamples)
SPEC_TIMEOUT_MS=900000

describe e2e '[FILE…] --release' '30 min' \
  'The specs of both tiers, with browsers, encoders and players, as root. FILE is one of tests/e2e/specs, such as sale.'
run_e2e() {
  local specs
  mapfile -t specs < <(list_specs)
  shorten_names
  expect_names "${specs[@]}"
  ((${#NAMES[@]} == 0)) || specs=("${NAMES[@]}")
  step "set up e2e" setup_specs "${specs[@]}" || return
  [[ -n ${E2E_HEADWATER:-} ]] || step bundles check_scripts_are_bundled || return
  build_node build_for_specs "${specs[@]}" && sync || return
  if ((${#specs[@]} == 1)); then
    step "spec ${specs[0]}" run_specs "${specs[0]}"
  else
    run_untimed_specs "${specs[@]}"
    run_timed_specs "${specs[@]}"
  fi
}

# For long runs. What was installed and built is flushed first, or the nodes' own writes would wait for it.
prepare_e2e() {
  step "set up e2e" setup_e2e && build_node && sync
}

# build_for_specs NAME…
build_for_specs() {
  build_program headwater headwater "${WEB_FROM_DISK[@]}" || return
  if is_among https-load "$@" || is_among placement "$@"; then build_program headwater-loadtest headwater-loadtest; fi
}

list_specs() {
  basename -s .test.mjs tests/e2e/specs/*.test.mjs
}

# run_specs NAME…: runs the files one after another, in a new network namespace. tini adopts the processes that a
# browser leaves behind, so that their CPU time is counted.
run_specs() {
  local files=("${@/#/specs/}")
  (cd tests/e2e && ./alone tini -s -- node --test --test-reporter=spec --test-concurrency=1 \
    --test-timeout="$SPEC_TIMEOUT_MS" "${files[@]/%/.test.mjs}")
}

# run_untimed_specs NAME…: runs those that may share the machine, two at a time.
run_untimed_specs() {
  local name heavy=() light=()
  for name in "$@"; do
    is_among "$name" "${E2E_UNTIMED[@]}" && heavy+=("$name")
    is_among "$name" "${E2E_LIGHT[@]}" && light+=("$name")
  done
  run_quietly "${light[@]}" &
  local second=$!
  run_quietly "${heavy[@]}"
  wait "$second" || step "light specs" false
}

# run_quietly NAME…: a spec's failure goes into the run's record, and is none of this function.
run_quietly() {
  local name
  for name in "$@"; do
    quiet_step "spec $name" run_specs "$name"
  done
  return 0
}

# run_timed_specs NAME…: runs those that need the machine to themselves.
run_timed_specs() {
  local name
  sync
  for name in "$@"; do
    is_among "$name" "${E2E_UNTIMED[@]}" "${E2E_LIGHT[@]}" || step "spec $name" run_specs "$name"
  done
}
