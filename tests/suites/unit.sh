# shellcheck shell=bash
# The Rust tests.

describe unit '[FILTER…] --verbose --strict --keep' '12 min' \
  'The Rust tests of both tiers. FILTER is part of a name, or a filterset: "package(headwater-ads)".'
run_unit() {
  step "set up unit" setup_unit && build && step unit unit "${NAMES[@]}"
}

# unit [FILTER…]
unit() {
  local filter arguments=()
  if ((EUID != 0)); then
    echo "SKIPPED: tests that make a network or a disk of their own, as they need root"
    export TESTS_MAY_SKIP=1
  fi
  for filter in "$@"; do
    [[ $filter == *\(* ]] || filter="test(~$filter)"
    expect_tests "$filter" || return
    arguments+=(-E "$filter")
  done
  has verbose && arguments+=(--no-capture)
  # Most of the time goes to waiting for encoders and timers.
  has verbose || arguments+=(--test-threads "${NEXTEST_TEST_THREADS:-$(($(nproc) + 1))}")
  nextest --status-level slow --final-status-level fail "${arguments[@]}"
}

# expect_tests FILTERSET: fails unless it matches a test.
expect_tests() {
  local found
  found=$(cargo nextest list --binaries-metadata "$RUN/binaries.json" --message-format oneline -E "$1") || return
  [[ -n $found ]] && return
  echo "no test matches $1"
  return 1
}

# nextest ARGUMENT…: runs tests that `build_tests` has built.
nextest() {
  cargo nextest run --binaries-metadata "$RUN/binaries.json" --no-fail-fast "$@"
}
