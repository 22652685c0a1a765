# shellcheck shell=bash
# The files that tools write: formatted sources and the player library's bundle. `lint` checks them.

BUNDLE=origin/web/dist/headwater.js

describe format '' '20 s' "Formats Rust and JavaScript, and rebuilds $BUNDLE."
run_format() {
  step rustfmt cargo fmt --all
  step "set up format" need_npm tests/lint && step prettier run_prettier --write && step bundle write_bundle
}

# run_prettier --check|--write
run_prettier() {
  "$NPM_BIN/prettier" "$1" --config tests/lint/prettier.json --log-level warn '**/*.{js,mjs,mts,d.ts}' "!$BUNDLE"
}

# Names are kept, so that stack traces can be read.
print_bundle() {
  "$NPM_BIN/esbuild" origin/web/sdk/headwater.js --bundle --format=esm --charset=utf8 --minify-whitespace \
    --line-limit=1000 --log-level=warning \
    --banner:js="// Headwater's player library. MIT OR Apache-2.0. Generated from origin/web/sdk by tests/run format."
}

# Leaves a current bundle alone: a newer file would make cargo build the node again.
write_bundle() {
  print_bundle >"$OUT/headwater.js" || return
  cmp -s "$OUT/headwater.js" "$BUNDLE" || cp "$OUT/headwater.js" "$BUNDLE"
}

check_bundle() {
  print_bundle >"$OUT/headwater.js" || return
  cmp -s "$OUT/headwater.js" "$BUNDLE" && return
  echo "$BUNDLE does not match origin/web/sdk: run tests/run format"
  return 1
}

check_format() {
  run_prettier --check && return
  echo "to format the JavaScript, run tests/run format"
  return 1
}
