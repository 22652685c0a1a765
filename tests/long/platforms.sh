# shellcheck shell=bash
# Tests for the machines that this one is not.

ARM64=aarch64-unknown-linux-gnu
# For any processor, qemu fills /proc/self/stat with zeros, and reports a missing program as started.
BEYOND_QEMU='test(/::(this_process_has_memory_threads_and_descriptors|an_encoder_that_is_missing_or_keeps_ending_.*)$/)'

describe 'long arm64' '[PART…]' '20 min, plus 20 for the build and 50 for a first release' \
  "Runs arm64 programs under qemu. PART is node, for a release's program, or crates, for the crates' own tests."
run_long_arm64() {
  expect_names node crates
  ((${#NAMES[@]})) || NAMES=(node crates)
  step "set up arm64" need_apt qemu-user-static g++-aarch64-linux-gnu && step "set up unit" setup_unit || return
  if is_among node "${NAMES[@]}"; then
    step release need_release && step "set up node" setup_specs && build && step "unpack" unpack_programs &&
      step "set up clock" unpack_arm64_faketime && test_arm64_node
  fi
  if is_among crates "${NAMES[@]}"; then
    step "set up build" need_nextest && step "build arm64" build_arm64_tests && step "arm64 crates" test_arm64_crates
  fi
}

unpack_programs() {
  local architecture
  for architecture in amd64 arm64; do
    mkdir -p "$TOOLS/unpacked/$architecture" &&
      tar --extract --strip-components=1 --directory "$TOOLS/unpacked/$architecture" \
        --file "$CARGO_TARGET_DIR"/dist/headwater-*-linux-"$architecture".tar.gz || return
  done
}

unpack_arm64_faketime() {
  # shellcheck disable=SC2016 # The inner shell expands it.
  bash -c 'source deploy/dist/common.sh; unpack_packages "$1" libfaketime:arm64' unpack "$TOOLS/unpacked/faketime"
}

test_arm64_node() {
  local -x E2E_HEADWATER=$TOOLS/unpacked/amd64/headwater
  step "arm64 streams" run_specs ../../release/arm64
  E2E_HEADWATER=$ROOT/tests/release/headwater-arm64
  step "arm64 released data" nextest --test-threads 1 -E 'binary(nodes) & test(/^cluster::released::/)'
}

# With gcc, as a build on an arm64 machine is. Unoptimized code is too slow under qemu to keep a cluster's leader.
build_arm64_tests() {
  local -x RUSTC CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
  local -x CARGO_PROFILE_DEV_OPT_LEVEL=1 CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
  RUSTC=$(deploy/dist/compiler "$ARM64") || return
  CARGO_TARGET_DIR=$CARGO_TARGET_DIR/arm64 build_tests --workspace --exclude headwater-tests --exclude headwater-features \
    --target "$ARM64" --ignore-rust-version
}

test_arm64_crates() {
  tests/release/with-arm64 cargo nextest run --binaries-metadata "$RUN/binaries.json" --no-fail-fast \
    --status-level slow --final-status-level fail -E "($GATE_TESTS) - $BEYOND_QEMU"
}

describe 'long macos' '' '25 min' \
  "Checks that the workspace compiles for macOS, and runs the node on Linux with the system calls that macOS gets."
run_long_macos() {
  step "check macos" deploy/dist/cross aarch64-apple-darwin check --workspace --all-targets
  step "set up portable" setup_specs demo && step "set up build" need_nextest || return
  step "build portable" build_tests --workspace --features headwater-system/portable || return
  step "portable crates" unit 'package(/^headwater(-(http|loadtest|srt|system))?$/)'
  step "portable demo" run_specs demo
  step smoke tests/e2e/alone tests/smoke "$CARGO_TARGET_DIR/debug/headwater"
}
