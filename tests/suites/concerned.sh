# shellcheck shell=bash
# Finds the tests of the second tier that a change concerns, by tests/concerns/table.mjs.

describe concerned '[COMMIT]' '1 s' \
  'Prints the commands for those tests of the second tier that concern the changes since COMMIT; the default is HEAD.'
run_concerned() {
  local commit=${NAMES[0]:-HEAD} found name specs modules second_tier=()
  ((${#NAMES[@]} <= 1)) || usage_error "name one commit, as in: tests/run concerned main"
  git rev-parse --quiet --verify "$commit^{commit}" >/dev/null || usage_error "'$commit' is no commit"
  found=$(list_changes "$commit" | node tests/concerns/print.mjs) || exit 1
  { read -ra specs; read -ra modules; } <<<"$found"
  for name in "${specs[@]}"; do
    is_among "$name" "${GATE_SPECS[@]}" || second_tier+=("$name")
  done
  ((${#second_tier[@]} == 0)) || echo "tests/run e2e ${second_tier[*]}"
  ((${#modules[@]} == 0)) || (IFS='|' && echo "tests/run unit 'binary(nodes) & test(/^(${modules[*]})/)'")
  ((${#second_tier[@]} + ${#modules[@]})) || echo "# No test of the second tier concerns the changes since $commit."
}

# list_changes COMMIT: also what is not committed or added yet.
list_changes() {
  git diff --name-only --no-renames "$1" -- && git ls-files --others --exclude-standard
}
