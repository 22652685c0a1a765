# shellcheck shell=bash
# Runs a release's program beside this one.

describe 'long upgrade' '[COMMIT] --release' '3 min' \
  'Upgrades a cluster of the last release, or of 8889048, node by node under bids, and mixes the two releases.'
run_long_upgrade() {
  local release=${NAMES[0]:-$LAST_RELEASE} suffix=
  expect_names "$LAST_RELEASE" 8889048
  if [[ $release != "$LAST_RELEASE" ]]; then
    suffix=-$release
    E2E_RELEASED=$(program_of_release "$release")
  fi
  step "set up upgrade" need_apt faketime=faketime && step "build $release" build_released "$release" &&
    prepare_e2e && step upgrade run_specs "../long/upgrade$suffix" "../long/mixed$suffix"
}

program_of_release() {
  echo "$TOOLS/released/$1/target/release/headwater"
}

# build_released COMMIT: builds its optimized program, E2E_RELEASED, unless that exists. That takes about 25 minutes.
build_released() {
  local sources=$TOOLS/released/$1
  [[ -x $E2E_RELEASED ]] && return
  mkdir -p "$sources" && git archive "$1" | tar -x -C "$sources" &&
    (cd "$sources" && CARGO_TARGET_DIR=target cargo build --locked --release --package headwater)
}

export E2E_RELEASED=${E2E_RELEASED:-$(program_of_release "$LAST_RELEASE")}
