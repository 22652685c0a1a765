# shellcheck shell=bash
# Tests in JavaScript that need no build, node or browser.

describe library '[FILE…]' '5 s' "The library's decisions, with fake timers and a fake network. FILE is one of tests/library."
run_library() {
  local files
  mapfile -t files < <(basename -s .test.mjs tests/library/*.test.mjs)
  shorten_names
  expect_names "${files[@]}"
  ((${#NAMES[@]} == 0)) || files=("${NAMES[@]}")
  step "set up library" need_npm tests/library && step library test_scripts tests/library "${files[@]}"
}

# test_scripts FOLDER NAME…
test_scripts() {
  local files=("${@:2}")
  files=("${files[@]/#/$1/}")
  node --test --test-reporter=spec --test-concurrency="$(nproc)" --test-timeout=60000 "${files[@]/%/.test.mjs}"
}

# Lets a file's path stand for its name in NAMES.
shorten_names() {
  NAMES=("${NAMES[@]##*/}")
  NAMES=("${NAMES[@]%.test.mjs}")
}
