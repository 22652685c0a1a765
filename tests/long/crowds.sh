# shellcheck shell=bash
# The figures of docs/scaling.md about crowds: from the simulation at full size, and from real nodes.

# simulate_crowd NAME TEST VARIABLE=VALUE…: writes its figures to crowd-NAME.json.
simulate_crowd() {
  step "crowd $1" env CROWD_FIGURES="$OUT/crowd-$1.json" "${@:3}" \
    cargo test --locked --package headwater-features --package headwater-simulation --tests "sim::crowd::$2" -- --nocapture
}

simulate_final() {
  simulate_crowd final final_match CROWD_RELAYS=300 CROWD_VIEWERS=1000000 CROWD_ARRIVAL_SECONDS=30
}

# The same crowd is simulated, and given to real nodes.
calibrate_crowd() {
  [[ -f $OUT/crowd-final.json ]] || simulate_final || return
  simulate_crowd twin final_match CROWD_RELAYS=30 CROWD_VIEWERS=18000 CROWD_ARRIVAL_SECONDS=15 CROWD_REGIONS=1 \
    CROWD_DEATHS=0 && measure calibration tests/crowds/calibration.mjs ffmpeg=ffmpeg
}

describe 'long crowd' '[NAME…] --count=8000' '40 min' \
  'Simulates a final with a million viewers, and a platform with 10,000 streams. With real nodes: calibration, admission, streams, links, and that many catalogues, which needs 12 GB of memory.'
run_long_crowd() {
  local all=(final platform calibration admission streams links catalogues) name
  expect_names "${all[@]}"
  ((${#NAMES[@]})) || NAMES=("${all[@]}")
  for name in "${NAMES[@]}"; do
    case $name in
      final) simulate_final ;;
      platform) simulate_crowd platform platform CROWD_RELAYS=300 CROWD_STREAMS=10000 ;;
      calibration) calibrate_crowd ;;
      *) measure "$name" "tests/crowds/$name.mjs" ffmpeg=ffmpeg ;;
    esac
  done
}
