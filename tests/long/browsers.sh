# shellcheck shell=bash
# Long runs with browsers, encoders and players.

# node_script NAME FILE: runs a script in a new network namespace.
node_script() {
  step "$1" tests/e2e/alone node "$2"
}

describe 'long goals' '[FILE…] --release' '50 min' \
  'The e2e files that have goals for latency, freezes and sync, at full length. Needs an idle machine.'
run_long_goals() {
  local specs=(backup drain failover hops latency layers loss moment monetize operations record renditions rooms)
  expect_names "${specs[@]}"
  ((${#NAMES[@]})) || NAMES=("${specs[@]}")
  TEST_OPTIONS+=' strict'
  prepare_e2e && step goals run_specs "${NAMES[@]}"
}

describe 'long starts' '[NAME…] --count=20 --release' '1 h' \
  'HLS players start at random moments. NAME selects players, publishers or loads: shaka, ffmpeg, busy.'
run_long_starts() {
  prepare_e2e && SPEC_TIMEOUT_MS=10800000 step starts run_specs starts
}

describe 'long matrix' '[NAME…] --release' '30 min' \
  'Every publisher with every player, with a reconnect. NAME selects some: ffmpeg-srt, vlc, same (size).'
run_long_matrix() { prepare_e2e && node_script matrix tests/matrix/table.mjs; }

describe 'long badlink' '--seconds=60 --release' '3 min' \
  'SRT over a link with loss and jitter, to a reader behind the node.'
run_long_badlink() { prepare_e2e && step badlink run_specs badlink; }

describe 'long firewall' --release '3 min' 'WebRTC where only TCP 443 passes, in Chromium and Firefox, and through coturn.'
run_long_firewall() {
  step "set up Firefox and coturn" need_apt firefox-esr=firefox-esr certutil=libnss3-tools turnserver=coturn &&
    prepare_e2e && step firewall run_specs firewall
}

describe 'long regions-play' '' '3 min' 'Chromium plays from a relay below a relay, over links with delay.'
run_long_regions_play() { prepare_e2e && step regions-play run_specs regions; }

describe 'long sync' --release '5 min' 'Measures how far audio and video are apart, over every path.'
run_long_sync() { prepare_e2e && node_script sync tests/renditions/sync.mjs; }

describe 'long ladder-soak' '--seconds=1800 --release' '31 min' \
  'A ladder and simulcast with changing viewers. Memory and latency must stay flat.'
run_long_ladder_soak() { prepare_e2e && node_script ladder-soak tests/renditions/soak.mjs; }
