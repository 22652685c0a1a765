# shellcheck shell=bash
# Simulated clusters with faults, in virtual time (`tests/simulation`).
# `day` has claims of streams; `sale` has bids, failing disks and an operator.

declare -A SIMULATIONS=([day]=sim::a_bad_day [sale]=sim::sale::a_sale)

# simulate CARGO_ARGUMENT…: runs the named simulations, or both. Not by nextest, whose time limit is too short.
simulate() {
  local name
  expect_names day sale
  ((${#NAMES[@]})) || NAMES=(day sale)
  for name in "${NAMES[@]}"; do
    step "simulation $name" \
      cargo test --locked "$@" --package headwater-simulation --lib "${SIMULATIONS[$name]}" -- --nocapture
  done
}

describe 'long simulation' '[KIND…] --count=10000 --seed=0' 'an hour or more' \
  'Simulated clusters with faults, one for each seed from --seed on. KIND is day (streams) or sale (bids).'
run_long_simulation() {
  SIM_FIRST=$(option seed) SIM_SEEDS=$(option count) simulate --release
}

describe 'long replay' '[KIND…] --seed=0 --count=50 --verbose' '1 min' \
  'Repeats one seed of the simulation, which may fail only now and then. --verbose prints its disk writes.'
run_long_replay() {
  has verbose && export SIM_TRACE=1
  SIM_FIRST=$(option seed) SIM_SEEDS=1 SIM_REPEAT=$(option count) simulate
}
