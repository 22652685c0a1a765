# shellcheck shell=bash
# The gate, which CI runs, and the second tier.

# The gate has every crate's own tests. Of those with whole nodes (tests/tests/nodes) it has the released data, and one
# journey by each protocol; of the simulation, all but the planted bugs.
GATE_TESTS='(all() - binary(nodes) - (package(headwater-simulation) & test(/_(is|are)_caught$/)))
  | (binary(nodes) & test(/^(cluster::released|protocols::(rtmp|webrtc|takeover|srt::read))::/))'

# The gate's journeys. Every other spec is in the second tier.
GATE_SPECS=(api console dash demo failover reconnect record reference sale sale-api sources whip)

list_second_tier_specs() {
  local name
  for name in $(list_specs); do
    is_among "$name" "${GATE_SPECS[@]}" || echo "$name"
  done
}

# The compiler works while tools are installed, and clippy beside the tests that mostly wait. Fails if the tests that
# need a build could not be run.
run_gate() {
  note_machine_speed
  step "set up build" need_nextest || return
  start_step build build_tests --workspace
  run_fmt
  lint_without_building
  run_library
  step "set up gate" setup_gate
  local setup_status=$?
  finish_step build && ((setup_status == 0)) && sync || return
  start_step clippy clippy at_lowest_priority --workspace "${WEB_FROM_DISK[@]}"
  step unit unit "$GATE_TESTS"
  step guard compare_instructions
  run_untimed_specs "${GATE_SPECS[@]}"
  finish_step clippy
  run_timed_specs "${GATE_SPECS[@]}"
  return 0
}

setup_gate() {
  need_apt valgrind=valgrind faketime=faketime openssl=openssl && setup_specs "${GATE_SPECS[@]}"
}

describe all '' '55 min' 'The gate, and then the second tier: faults, measurements, the matrix and the other pages.'
run_all() {
  local specs
  mapfile -t specs < <(list_second_tier_specs)
  run_gate || return
  step "set up unit" setup_unit && step "set up e2e" setup_specs "${specs[@]}" && sync || return
  step "unit, second tier" unit "not ($GATE_TESTS)"
  run_untimed_specs "${specs[@]}"
  run_timed_specs "${specs[@]}"
}
