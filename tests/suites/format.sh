# shellcheck shell=bash
# The files that tools write: formatted sources, and the library's bundles and types. `lint` checks them.

SCRIPT_BUNDLES=(origin/web/dist/{headwater,sports,vendors,publisher}.js origin/web/dist/headwater.js.br)
BUNDLES=("${SCRIPT_BUNDLES[@]}" origin/web/sdk/declarations/headwater.d.ts)

describe format '' '30 s' "Formats Rust and JavaScript, and rebuilds the library's bundles and types."
run_format() {
  step rustfmt cargo fmt --all
  step "set up format" need_npm tests/lint && step prettier run_prettier --write && step bundle write_bundles
}

describe bundle '' '2 s' "Rebuilds only the library's bundles, which is enough for a browser and for e2e."
run_bundle() {
  step "set up format" need_npm tests/lint && step bundle write_script_bundles
}

# run_prettier --check|--write
run_prettier() {
  "$NPM_BIN/prettier" "$1" --config tests/lint/prettier.json --log-level warn '**/*.{js,mjs,mts,tsx,d.ts}' \
    '!tests/out' "${BUNDLES[@]/#/!}"
}

# Makes each of BUNDLES in $OUT/bundles.
make_bundles() {
  local made=$OUT/bundles
  rm -rf "$made"
  node tests/lint/bundle.mjs "$made" &&
    "$NPM_BIN/tsc" --project tests/lint --noEmit false --declaration --emitDeclarationOnly --rootDir origin/web \
      --outDir "$made" &&
    cp origin/web/sdk/*.d.ts "$made/sdk" &&
    "$NPM_BIN/dts-bundle-generator" --silent --no-banner --inline-declare-global \
      --project tests/lint/tsconfig.json --out-file "$made/headwater.d.ts" "$made/sdk/public.d.ts"
}

write_bundles() {
  make_bundles && copy_bundles "${BUNDLES[@]}"
}

write_script_bundles() {
  node tests/lint/bundle.mjs "$OUT/bundles" && copy_bundles "${SCRIPT_BUNDLES[@]}"
}

# copy_bundles FILE…: leaves a current bundle alone, since a newer file would make cargo build the node again.
copy_bundles() {
  local bundle
  for bundle in "$@"; do
    cmp -s "$OUT/bundles/${bundle##*/}" "$bundle" || cp "$OUT/bundles/${bundle##*/}" "$bundle" || return
  done
}

check_bundles() {
  make_bundles && compare_bundles "${BUNDLES[@]}"
}

# Nodes serve the bundles, so a browser would test an older library without this. It skips the types, which are slow.
check_scripts_are_bundled() {
  node tests/lint/bundle.mjs "$OUT/bundles" && compare_bundles "${SCRIPT_BUNDLES[@]}"
}

# compare_bundles FILE…
compare_bundles() {
  local bundle
  for bundle in "$@"; do
    cmp -s "$OUT/bundles/${bundle##*/}" "$bundle" && continue
    echo "$bundle does not match origin/web/sdk: run tests/run format"
    return 1
  done
}

check_format() {
  run_prettier --check && return
  echo "to format the JavaScript, run tests/run format"
  return 1
}
