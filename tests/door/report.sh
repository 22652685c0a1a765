# shellcheck shell=bash
# The end of a run: where its time went, what failed, and the totals.

# Prints the report, and fails if a step has.
print_report() {
  print_failures
  say times
  print_times | tee "$OUT/times.txt"
  print_totals
}

# The failures again, where a reader looks.
print_failures() {
  local name log
  while IFS= read -r name; do
    log=$(log_of "$name")
    say "FAILED: $name, log in ${log#"$ROOT"/}"
    print_cause "$log" | sed 's/^/  | /'
  done < <(awk -F'\t' '$5 > 0 { print $1 }' "$RUN/record")
}

# print_cause LOG: the closing list of node's test runner or of nextest. Other logs end with their cause, and so does
# that of a file which node could not load.
print_cause() {
  local list
  list=$(sed --quiet --regexp-extended '/failing tests:|^ *Summary \[/,$p' "$1")
  if [[ -z $list || $list == *"'test failed'"* ]]; then tail -n 40 "$1"; else head -n 60 <<<"$list"; fi
}

# Steps overlap, so their wall times add up to more than the run's.
print_times() {
  printf '%7s %7s  %s\n' wall CPU step
  sort --stable --field-separator=$'\t' --key=2,2nr "$RUN/record" | awk -F'\t' -v wall="$SECONDS" '
    function clock(seconds) { return sprintf("%d:%02d", seconds / 60, seconds % 60) }
    {
      printf "%7s %7s  %s%s\n", clock($2), clock($3), $1, ($5 > 0 ? " (FAILED)" : "")
      cpu += $3
    }
    END { printf "%7s %7s  the whole run\n", clock(wall), clock(cpu) }'
  [[ ! -e $RUN/machine ]] || cat "$RUN/machine"
}

# Times a fixed piece of work, with which the times of two machines can be compared.
note_machine_speed() {
  local TIMEFORMAT=%2U LC_NUMERIC=C seconds
  seq 5000000 >"$RUN/numbers"
  seconds=$({ time gzip "$RUN/numbers"; } 2>&1)
  echo "Machine: $(nproc) cores; gzip takes $seconds s for the output of seq 5000000." >"$RUN/machine"
}

print_totals() {
  awk -F'\t' '
    { passed += $4; failed += $5 }
    END {
      printf "\n%d passed, %d failed\n", passed, failed
      exit failed > 0 || passed == 0
    }' "$RUN/record"
}
