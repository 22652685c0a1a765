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

# list_tests [WRAPPER…]: builds and lists the tests. Without the examples, which clippy checks.
list_tests() {
  "$@" cargo nextest list --locked --workspace --tests --list-type binaries-only --message-format json \
    >"$OUT/binaries.json"
}

# Naming one test gives every crate the features that it has in tests, so none is compiled twice.
build_programs() {
  cargo build --locked --workspace --bins --test workspace
}

# build_beside COMMAND: like `build`, but runs COMMAND as soon as the programs exist. The tests are compiled meanwhile,
# at the lowest priority.
build_beside() {
  step "set up build" need_nextest && step "build programs" build_programs && sync || return
  list_tests nice -n 19 >"$OUT/build.out" 2>&1 &
  local builder=$!
  "$1"
  wait "$builder"
  step "build tests" report $? "$OUT/build.out"
  built=$?
  return "$built"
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
