# shellcheck shell=bash
# The console at scale.

describe 'long console' '--release' '6 min' 'The console with 1,000 live streams on three origins.'
run_long_console() {
  prepare_e2e && step console run_specs ../long/console
}
