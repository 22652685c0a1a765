# shellcheck shell=bash
# Fuzzing on the stable toolchain. The corpus goes to tests/fuzz/corpus and crashes go to tests/fuzz/artifacts.
# Neither is tracked: turn a crash into a test beside its parser.

describe 'long fuzz' '[TARGET…] --seconds=600' '2 h' \
  'Runs each target of tests/fuzz/targets for --seconds, one per core at a time.'
run_long_fuzz() {
  local targets
  mapfile -t targets < <(basename -s .rs tests/fuzz/targets/*.rs)
  expect_names "${targets[@]}"
  ((${#NAMES[@]} == 0)) || targets=("${NAMES[@]}")
  step "build fuzz" build_fuzz_targets "${targets[@]}" && step fuzz fuzz_targets "${targets[@]}"
}

host_triple() { rustc -vV | sed -n 's/^host: //p'; }

# libFuzzer's coverage counters without a sanitizer: safe Rust checks bounds itself, and overflow
# checks and assertions are on.
build_fuzz_targets() {
  cd tests/fuzz || return
  RUSTFLAGS="--cfg fuzzing -Cpasses=sancov-module -Ccodegen-units=1 \
    -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
    -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares" \
    CARGO_TARGET_DIR=$PWD/target cargo build --release --quiet --target "$(host_triple)" "${@/#/--bin=}"
}

fuzz_target() {
  local seconds
  seconds=$(option seconds)
  mkdir -p "corpus/$1" "artifacts/$1"
  if "target/$(host_triple)/release/$1" "corpus/$1" -max_total_time="$seconds" -max_len=65536 \
    -rss_limit_mb=2048 -timeout=10 -artifact_prefix="artifacts/$1/" -print_final_stats=1 \
    >"artifacts/$1.log" 2>&1; then
    echo "== $1, $seconds s: $(sed -n 's/^stat::number_of_executed_units: *//p' "artifacts/$1.log") runs"
  else
    printf '== %s: FAILED\n%s\n' "$1" "$(tail -n 30 "artifacts/$1.log")"
    return 1
  fi
}

fuzz_targets() {
  local target running=0 crashed=0
  cd tests/fuzz || return
  for target in "$@"; do
    if ((running >= $(nproc))); then
      wait -n || crashed=$((crashed + 1))
      running=$((running - 1))
    fi
    fuzz_target "$target" &
    running=$((running + 1))
  done
  while ((running > 0)); do
    wait -n || crashed=$((crashed + 1))
    running=$((running - 1))
  done
  echo "$# targets, $crashed failed"
  ((crashed == 0))
}
