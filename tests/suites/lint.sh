# shellcheck shell=bash
# Formatters and linters.

NPM_BIN=tests/lint/node_modules/.bin

describe lint '' '1 min' 'fmt, scripts, runner, cargo deny and clippy.'
run_lint() {
  run_fmt
  lint_without_building
  step clippy clippy command --workspace "${WEB_FROM_DISK[@]}"
}

describe fmt '' '10 s' 'Checks the format of the Rust code.'
run_fmt() {
  step fmt check_rust_format --all
}

# check_rust_format SELECTION…
check_rust_format() {
  cargo fmt --check "$@" && return
  echo "to format the Rust code, run cargo fmt --all"
  return 1
}

describe scripts '' '30 s' "Prettier, ESLint, tsc, ShellCheck, and whether the library's bundles are current."
run_scripts() {
  step "set up lint" setup_scripts && step scripts check_scripts
}

describe runner '' '5 s' \
  'Tests ./run, tests/run and the scripts of a release, that tests/concerns/table.mjs is complete, and the paths into the manual.'
run_runner() {
  step runner test_scripts tests/door/tests concerns install manual-links release run steps
}

# clippy WRAPPER SELECTION…
clippy() {
  "$1" "${HUGE_PAGES[@]}" cargo clippy --locked --quiet "${@:2}" --all-targets -- -D warnings
}

lint_without_building() {
  step "set up lint" setup_lint || return
  step scripts check_scripts
  run_runner
  step dependencies cargo deny --locked check --hide-inclusion-graph licenses bans sources
}

# Programs have no file extension, so they are found by their shebang.
list_shell_scripts() {
  local file
  git ls-files --cached --others --exclude-standard '*.sh'
  git grep -Il --untracked '^#!' | while IFS= read -r file; do
    if head -n 1 "$file" | grep -qE '^#!.*\b(ba)?sh\b'; then echo "$file"; fi
  done
}

# check NAME COMMAND…
check() {
  "${@:2}" && echo "$1: ok" && return
  echo "$1: FAILED"
  return 1
}

check_scripts() {
  local scripts status=0
  mapfile -t scripts < <(list_shell_scripts)
  check prettier check_format || status=1
  check bundles check_bundles || status=1
  check eslint "$NPM_BIN/eslint" --config tests/lint/eslint.config.js --max-warnings 0 . || status=1
  check tsc "$NPM_BIN/tsc" --project tests/lint || status=1
  check "shellcheck (${#scripts[@]} scripts)" shellcheck "${scripts[@]}" || status=1
  return "$status"
}
