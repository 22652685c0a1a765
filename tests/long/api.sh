# shellcheck shell=bash
# Compares the crates' public Rust items with those of a release.

# Each release has what those before it offered, which `tests/tests/workspace/released_api.rs` also names.
LAST_RELEASE=8357e66b

describe 'long api' '[COMMIT…]' '10 min' 'cargo-semver-checks must find no break against the last release, or against COMMIT.'
run_long_api() {
  local commit
  ((${#NAMES[@]})) || NAMES=("$LAST_RELEASE")
  step "set up api" need_semver_checks && step "describe api" describe_api "$OUT/api" || return
  for commit in "${NAMES[@]}"; do
    step "describe $commit" describe_release "$commit" && step "api $commit" compare_api "$TOOLS/api/$commit"
  done
}

need_semver_checks() {
  command -v cargo-semver-checks >/dev/null || need_crate cargo-semver-checks@0.52.0
}

# describe_api FOLDER: writes a JSON file for each published crate of the workspace in the current folder.
describe_api() {
  local raw=$CARGO_TARGET_DIR/doc-json
  rm -rf "$1" "$raw" "$CARGO_TARGET_DIR"/doc/headwater*.json
  RUSTDOC=$ROOT/tests/api/rustdoc cargo doc --locked --workspace --lib --no-deps \
    --exclude headwater-tests --exclude headwater-simulation --exclude headwater-features || return
  mkdir "$raw" && mv "$CARGO_TARGET_DIR"/doc/headwater*.json "$raw" && node "$ROOT/tests/api/join.mjs" "$raw" "$1"
}

# A release is described once. Its sources get the time of now, or cargo would take them for the previous release's.
describe_release() {
  local folder=$TOOLS/api/$1 sources=$TOOLS/api/sources
  [[ -d $folder ]] && return
  rm -rf "$sources" && mkdir -p "$sources" && git archive "$1" | tar -xm -C "$sources" || return
  (cd "$sources" && CARGO_TARGET_DIR=$TOOLS/api/build describe_api "$folder.new") && mv "$folder.new" "$folder"
}

# compare_api FOLDER
compare_api() {
  local released status=0
  for released in "$1"/*.json; do
    basename "$released" .json
    cargo semver-checks --release-type minor --baseline-rustdoc "$released" \
      --current-rustdoc "$OUT/api/${released##*/}" || status=1
  done
  return "$status"
}
