# shellcheck shell=bash
# Builds the node and the tests.

# Lets rustc's allocator use huge pages, which saves about a tenth of its time.
HUGE_PAGES=(env 'MALLOC_CONF=thp:always,metadata_thp:always')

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
  "$@" "${HUGE_PAGES[@]}" cargo nextest list --locked --workspace --tests --list-type binaries-only --message-format json \
    >"$OUT/binaries.json"
}

# Naming one test gives every crate the features that it has in tests, so none is compiled twice.
build_programs() {
  "${HUGE_PAGES[@]}" cargo build --locked --workspace --bins --test workspace
}

# at_lowest_priority COMMAND…: Linux shares the CPU between sessions before it looks at `nice`, and each browser has a
# session of its own. So the command gets one too, of the least weight.
at_lowest_priority() {
  setsid --wait sh -c '[ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup; exec nice -n 19 "$@"' sh "$@"
}

# Like `build`, for tests that are being compiled in the background.
finish_build() {
  finish_step "build tests"
  built=$?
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
