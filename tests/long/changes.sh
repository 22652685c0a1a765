# shellcheck shell=bash
# Makes an operator's changes to a cluster that is in use.

describe 'long changes' '--release' '5 min' \
  'Upgrades, goes back, and changes nodes, names, users, keys and certificates, under viewers, bids and a recording.'
run_long_changes() {
  step "set up changes" need_apt pebble=pebble && step "build $LAST_RELEASE" build_released "$LAST_RELEASE" &&
    prepare_e2e && step changes run_specs ../long/changes
}
