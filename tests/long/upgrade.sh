# shellcheck shell=bash
# Runs the last release's program beside this one.

describe 'long upgrade' --release '2 min' 'Upgrades a cluster of the last release node by node under bids, and runs a sale in its old room.'
run_long_upgrade() {
  step "set up upgrade" need_apt faketime=faketime && step "build $LAST_RELEASE" build_last_release &&
    prepare_e2e && step upgrade run_specs ../long/upgrade ../long/mixed
}

# Builds its optimized program, E2E_RELEASED, unless that exists. The first build takes about 25 minutes.
build_last_release() {
  local sources=$TOOLS/released/$LAST_RELEASE
  [[ -x $E2E_RELEASED ]] && return
  mkdir -p "$sources" && git archive "$LAST_RELEASE" | tar -x -C "$sources" &&
    (cd "$sources" && CARGO_TARGET_DIR=target cargo build --locked --release --package headwater)
}

export E2E_RELEASED=${E2E_RELEASED:-$TOOLS/released/$LAST_RELEASE/target/release/headwater}
