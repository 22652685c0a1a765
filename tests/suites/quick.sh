# shellcheck shell=bash
# The checks of one crate, after an edit.

describe quick 'CRATE [FILTER…] --verbose' 'under 1 min' \
  'rustfmt, clippy and the tests of one crate, such as room, or origin for the node. FILTER is as for unit.'
run_quick() {
  ((${#NAMES[@]})) || usage_error "name a crate, as in: tests/run quick rtmp"
  local crates filters=("${NAMES[@]:1}")
  mapfile -t crates < <(list_crates)
  # A crate's folder names it too.
  NAMES=("$(basename -- "${NAMES[0]}")")
  expect_names "${crates[@]}"
  local package=headwater-${NAMES[0]}
  [[ ${NAMES[0]} == origin ]] && package=headwater
  local selection=("${SHARED_FEATURES[@]}" --package "$package")

  step fmt check_rust_format --package "$package"
  step "set up unit" setup_crate "$package" && step build build_crate "$package" || return
  start_step clippy clippy at_lowest_priority "${selection[@]}"
  step unit unit "${filters[@]}"
  finish_step clippy
}

list_crates() {
  cargo tree --locked --workspace --depth 0 --prefix none |
    sed -nE '/^headwater-features /d; s/^headwater .*/origin/p; s/^headwater-([^ ]+) .*/\1/p'
}

# setup_crate PACKAGE
setup_crate() {
  need_nextest || return
  case $1 in
    headwater) need_apt ip=iproute2 ;;
    headwater-loadtest) need_apt ffmpeg=ffmpeg ;;
    headwater-tests) setup_unit ;;
  esac
}

# build_crate PACKAGE
build_crate() {
  # Their tests start the node's program.
  if [[ $1 == headwater-loadtest || $1 == headwater-tests ]]; then build_programs || return; fi
  build_tests "${SHARED_FEATURES[@]}" --package "$1"
}
