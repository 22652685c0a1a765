# shellcheck shell=bash
# The Rust tests.

describe unit '[FILTER…] --verbose --strict --keep' '15 min' \
  'The Rust tests, with real encoders and clusters. FILTER is part of a name, or a filterset: "package(headwater-ads)".'
run_unit() {
  step "set up unit" setup_unit && build && step unit unit
}

unit() {
  local filter arguments=()
  if ((EUID != 0)); then
    echo "SKIPPED: tests that make a network or a disk of their own, as they need root"
    export TESTS_MAY_SKIP=1
  fi
  for filter in "${NAMES[@]}"; do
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
  found=$(cargo nextest list --binaries-metadata "$OUT/binaries.json" --message-format oneline -E "$1") || return
  [[ -n $found ]] && return
  echo "no test matches $1"
  return 1
}

# nextest ARGUMENT…: runs tests that `build` has built.
nextest() {
  cargo nextest run --binaries-metadata "$OUT/binaries.json" --no-fail-fast "$@"
}

describe quick CRATE '1 to 5 min' 'rustfmt, clippy and the tests of one crate, such as rtmp, or origin for the node.'
run_quick() {
  ((${#NAMES[@]} == 1)) || usage_error "name one crate, as in: tests/run quick rtmp"
  local crates
  mapfile -t crates < <(list_crates)
  # A crate's folder names it too.
  NAMES=("$(basename -- "${NAMES[0]}")")
  expect_names "${crates[@]}"
  local package=headwater-${NAMES[0]}
  [[ ${NAMES[0]} == origin ]] && package=headwater
  step fmt cargo fmt --check --package "$package"
  step clippy cargo clippy --locked --quiet --package "$package" --all-targets -- -D warnings &&
    step "set up unit" need_nextest &&
    step unit cargo nextest run --locked --package "$package" --status-level fail --cargo-quiet
}

list_crates() {
  cargo tree --locked --workspace --depth 0 --prefix none | sed -nE 's/^headwater .*/origin/p; s/^headwater-([^ ]+) .*/\1/p'
}
