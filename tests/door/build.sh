# shellcheck shell=bash
# Builds the node and the tests.

# Lets rustc's allocator use huge pages, which saves about a tenth of its time.
HUGE_PAGES=(env 'MALLOC_CONF=thp:always,metadata_thp:always')
# Gives a build of some crates the features of the whole workspace, so that no dependency is compiled twice.
SHARED_FEATURES=(--package headwater-features)
# A node that reads its pages from origin/web, and is not built again when they change.
# shellcheck disable=SC2034 # The suites use it.
WEB_FROM_DISK=(--features headwater/web-from-disk)

# Builds the programs and all tests, once per run.
build() {
  [[ -v built ]] && return "$built"
  step "set up build" need_nextest && step build build_tests --workspace
  built=$?
  return "$built"
}

# build_tests SELECTION…: builds and lists the tests, without the examples, which clippy checks. nextest then runs the
# listed binaries without cargo, so it does not wait for the lock that clippy holds.
build_tests() {
  "${HUGE_PAGES[@]}" cargo nextest list --locked "$@" --tests --list-type binaries-only --message-format json \
    >"$RUN/binaries.json"
}

# The node as it is shipped, the load generator, and the tests' own programs.
build_programs() {
  "${HUGE_PAGES[@]}" cargo build --locked --workspace --bins
}

# build_program PACKAGE PROGRAM [CARGO_ARGUMENT…]
build_program() {
  "${HUGE_PAGES[@]}" cargo build --locked "${SHARED_FEATURES[@]}" --package "$1" --bin "$2" "${@:3}"
}

# at_lowest_priority COMMAND…: Linux shares the CPU between sessions before it looks at `nice`, and each browser has a
# session of its own. So the command gets one too, of the least weight.
at_lowest_priority() {
  setsid --wait sh -c '[ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup; exec nice -n 19 "$@"' sh "$@"
}

build_release() {
  step "build release" cargo build --release --locked --package headwater --package headwater-loadtest
}

# build_node [COMMAND…]: builds the node for tests in JavaScript, unless E2E_HEADWATER names one. The command makes a
# debug build; the default is `build_programs`.
build_node() {
  [[ -n ${E2E_HEADWATER:-} ]] && return
  if has release; then
    build_release && export E2E_HEADWATER=$CARGO_TARGET_DIR/release/headwater
  else
    step build "${@:-build_programs}"
  fi
}
