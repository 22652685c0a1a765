# shellcheck shell=bash
# Builds the node and the tests.

# Builds the programs and the tests, once per run. nextest then runs the listed binaries without cargo,
# so it does not wait for the lock that clippy holds.
build() {
  [[ -v built ]] && return "$built"
  step "set up build" need_nextest && step build list_tests
  built=$?
  return "$built"
}

# Without the examples, which clippy checks.
list_tests() {
  cargo nextest list --locked --workspace --tests --list-type binaries-only --message-format json >"$OUT/binaries.json"
}

build_release() {
  step "build release" cargo build --release --locked --package headwater --package headwater-loadtest
}

# Builds the node for tests in JavaScript, unless E2E_HEADWATER names one.
build_node() {
  [[ -n ${E2E_HEADWATER:-} ]] && return
  if has release; then
    build_release && export E2E_HEADWATER=$CARGO_TARGET_DIR/release/headwater
  else
    build
  fi
}
