# shellcheck shell=bash
# Stored settings at scale.

describe 'long settings' '--count=10000 --strict --release' '6 min' \
  'A viewer starts and a rule changes on a cluster with many stored settings, beside one without.'
run_long_settings() {
  prepare_e2e && SPEC_TIMEOUT_MS=3600000 step settings run_specs ../long/settings
}
