# shellcheck shell=bash
# Tests with browsers, encoders and players: the files of tests/e2e/specs.

# These check neither frame rates nor latency, so the two lists run side by side, and a compiler may use the time that
# they leave. Those of the second list need little CPU.
E2E_UNTIMED=(console dash rewind-cluster data manual operations package pages rewind rooms sale screens studio
  tutorial vendors)
E2E_LIGHT=(access api archive asleep audio-backlog awake badlink clockcode deploy events feed https-load lateness openid
  record recorded reference remotes renewal resume sale-api servers session settings settings-outages sources subsamples
  ticker webrtc-stats)
SPEC_TIMEOUT_MS=900000

describe e2e '[FILE…] --release' '30 min' \
  'Browsers, encoders and players, as root. FILE is one of tests/e2e/specs, such as starts or latency.'
run_e2e() {
  local specs
  if ((${#NAMES[@]})); then
    mapfile -t specs < <(list_specs)
    expect_names "${specs[@]}"
    prepare_e2e && step e2e run_specs "${NAMES[@]}"
  else
    prepare_e2e || return
    run_untimed_specs
    run_timed_specs
  fi
}

# What was installed and built is flushed first, or the nodes' own writes would wait for it.
prepare_e2e() {
  step "set up e2e" setup_e2e && build_node && sync
}

list_specs() {
  basename -s .test.mjs tests/e2e/specs/*.test.mjs
}

# run_specs NAME…: runs the files one after another, in a new network namespace.
run_specs() {
  local files=("${@/#/specs/}")
  (cd tests/e2e && ./alone node --test --test-reporter=spec --test-concurrency=1 --test-timeout="$SPEC_TIMEOUT_MS" \
    "${files[@]/%/.test.mjs}")
}

run_untimed_specs() {
  step "e2e untimed" run_both_lists
}

run_both_lists() {
  local status=0
  # Printed afterwards, so that the two reports do not interleave.
  run_specs "${E2E_LIGHT[@]}" >"$OUT/e2e-second.log" 2>&1 &
  local second=$!
  run_specs "${E2E_UNTIMED[@]}" 2>&1 | tee "$OUT/e2e-first.log" || status=1
  wait "$second" || status=1
  cat "$OUT/e2e-second.log"
  return "$status"
}

# Every file that no list names. These need the machine to themselves.
run_timed_specs() {
  local name rest=()
  for name in $(list_specs); do
    [[ " ${E2E_UNTIMED[*]} ${E2E_LIGHT[*]} " == *" $name "* ]] || rest+=("$name")
  done
  sync
  step "e2e timed" run_specs "${rest[@]}"
  # The earlier failures again at the end, where a reader looks.
  sed --quiet --separate '/failing tests:/,$p' "$OUT"/e2e-{first,second}.log | sed 's/^/  | /'
}
