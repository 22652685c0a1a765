# shellcheck shell=bash
# Long runs with browsers, encoders and players.

# node_script NAME FILE: runs a script in a new network namespace.
node_script() {
  step "$1" tests/e2e/alone node "$2"
}

describe 'long goals' '[FILE…] --release' '50 min' \
  'The e2e files that have goals for latency, freezes and sync, at full length. Needs an idle machine.'
run_long_goals() {
  local specs=(backup drain failover hops latency layers loss moment monetize operations record renditions rooms studio)
  expect_names "${specs[@]}"
  ((${#NAMES[@]})) || NAMES=("${specs[@]}")
  TEST_OPTIONS+=' strict'
  prepare_e2e && step goals run_specs "${NAMES[@]}"
}

describe 'long players' '[NAME…] --release' '30 min' \
  'The goals for HTTP players. NAME is stock (hls.js; needs mediamtx in PATH), library or webkit.'
run_long_players() {
  expect_names stock library webkit
  ((${#NAMES[@]})) || NAMES=(stock library webkit)
  if [[ " ${NAMES[*]} " == *' stock '* ]] && ! command -v mediamtx >/dev/null; then
    usage_error "stock compares with MediaMTX: put mediamtx in PATH (conda-forge has it)"
  fi
  [[ " ${NAMES[*]} " != *' webkit '* ]] || step "set up WebKit" need_apt Xvfb=xvfb libwebkit2gtk-4.1-0 || return
  prepare_e2e && SPEC_TIMEOUT_MS=3600000 step players run_specs "${NAMES[@]/#/../long/}"
}

describe 'long phones' '--release' '7 min' \
  "A bidder's journey in Chromium and WebKitGTK, against its goal. Then screenshots of the pages beside Mux Player."
run_long_phones() {
  TEST_OPTIONS+=' strict'
  step "set up WebKit" need_apt Xvfb=xvfb openbox=openbox WebKitWebDriver=webkit2gtk-driver &&
    step "set up Mux Player" npm install --prefix "$OUT/mux" --silent --no-audit --no-fund @mux/mux-player@3.14.1 &&
    prepare_e2e && step chromium run_specs devices journey && step "WebKit and Mux" run_specs ../long/phones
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

describe 'long firefox' --release '3 min' 'Firefox publishes with the library, and loses its origin.'
run_long_firefox() {
  step "set up Firefox" need_apt firefox-esr=firefox-esr && prepare_e2e && step firefox run_specs ../long/firefox
}

describe 'long rewind' --release '12 min' 'A viewer goes back ten minutes, by keyboard.'
run_long_rewind() {
  TEST_OPTIONS+=' seconds=600'
  prepare_e2e && step rewind run_specs rewind
}

describe 'long sports' '--strict --release' '4 min' 'Events, captions, replays and angles, against the times drawn into the frames.'
run_long_sports() {
  prepare_e2e && step sports run_specs sports
}

describe 'long first-frame' '--count=60 --release' '12 min' \
  "Compares the library's time to the first frame with that of the node program at E2E_BASELINE."
run_long_first_frame() {
  [[ ${E2E_BASELINE:-} == /* && -x $E2E_BASELINE ]] || usage_error "set E2E_BASELINE to the full path of another build"
  prepare_e2e && SPEC_TIMEOUT_MS=10800000 step first-frame run_specs ../long/first-frame
}

describe 'long relay-owner' '' '2 min' 'Chromium publishes at a distant relay, and goes on at its neighbour when that is killed.'
run_long_relay_owner() { prepare_e2e && step relay-owner run_specs ../long/relay-owner; }

describe 'long regions-play' '' '3 min' 'Chromium plays from a relay below a relay, over links with delay.'
run_long_regions_play() { prepare_e2e && step regions-play run_specs ../long/regions; }

describe 'long sync' --release '5 min' 'Measures how far audio and video are apart, over every path.'
run_long_sync() { prepare_e2e && node_script sync tests/renditions/sync.mjs; }

describe 'long ladder-soak' '--seconds=1800 --release' '31 min' \
  'A ladder and simulcast with changing viewers. Memory and latency must stay flat.'
run_long_ladder_soak() { prepare_e2e && node_script ladder-soak tests/renditions/soak.mjs; }
