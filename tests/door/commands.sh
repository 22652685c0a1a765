# shellcheck shell=bash
# The table of suites and long runs, their help, and the parsing of their arguments.

commands=()
declare -A usages durations summaries
# The names and options of the chosen command. A flag that is given has an empty value.
NAMES=()
declare -A options

# describe COMMAND USAGE DURATION SUMMARY: declares a command, such as `lint` or `long srt-loss`, which the function
# `run_lint` or `run_long_srt_loss` runs. USAGE lists what it takes: `NAME…` or `[NAME…]` for names,
# `--flag`, and `--number=DEFAULT`.
describe() {
  commands+=("$1")
  usages[$1]=$2
  durations[$1]=$3
  summaries[$1]=$4
}

has() { [[ -v options[$1] ]]; }
option() { echo "${options[$1]}"; }

# is_among WORD OTHER…
is_among() { [[ " ${*:2} " == *" $1 "* ]]; }

usage_error() {
  echo "tests/run: $*" >&2
  exit 2
}

print_command() {
  printf '  %s%s  (%s)\n      %s\n' "$1" "${usages[$1]:+ ${usages[$1]}}" "${durations[$1]}" "${summaries[$1]}"
}

# print_help suites|long: lists the commands of one kind, and the options that they take.
print_help() {
  local command kind used='' line
  for command in "${commands[@]}"; do
    kind=suites
    [[ $command == long\ * ]] && kind=long
    [[ $kind == "$1" ]] || continue
    print_command "$command"
    used+=" ${usages[$command]}"
  done
  printf '\nOptions:\n'
  while read -r line; do
    [[ $used == *" ${line%% *}"* ]] && echo "  $line"
  done <<'END'
--seconds N  how long it runs
--count N    how many rounds: kills, starts, seeds
--seed N     the seed of its random choices
--strict     enforce time limits without slack; needs an idle machine
--release    build and test a release build of the node
--verbose    print what each test prints, one test at a time
--keep       keep the nodes' folders and logs if a test fails
--record     write a new baseline
END
  printf '\nDurations are for two cores, without the build. Logs and figures go to tests/out.\n'
}

# parse_arguments COMMAND ARGUMENT…: fills NAMES and the options, and hands both to the tests in TEST_OPTIONS
# (`tests/src/options.rs`, `tests/e2e/lib/options.mjs`).
parse_arguments() {
  local command=$1 words word name value
  [[ -v usages[$command] ]] || usage_error "there is no '$command': see tests/run --help and tests/run long --help"
  local usage=" ${usages[$command]} "
  shift
  read -ra words <<<"$usage"
  for word in "${words[@]}"; do
    [[ $word =~ ^--([a-z]+)=(.*) ]] && options[${BASH_REMATCH[1]}]=${BASH_REMATCH[2]}
  done
  while (($#)); do
    word=$1
    shift
    name=${word%%=*}
    if [[ $word == --help || $word == -h ]]; then
      print_command "$command"
      exit
    elif [[ $word != -* && $usage =~ [[:upper:]] ]]; then
      NAMES+=("$word")
    elif [[ $word == --* && $usage == *" $name="* ]]; then
      if [[ $word == *=* ]]; then value=${word#*=}; else value=${1:-} && shift; fi
      [[ $value =~ ^(0|[1-9][0-9]*)$ ]] || usage_error "$name takes a whole number, not '$value'"
      [[ $value != 0 || $name == --seed ]] || usage_error "$name must be at least 1"
      options[${name#--}]=$value
    elif [[ $word == --* && $usage == *" $word "* ]]; then
      options[${word#--}]=
    else
      usage_error "'$command' does not take '$word'; it takes: ${usages[$command]:-nothing}"
    fi
  done
  [[ $command == long\ * ]] && options[long]=
  export_options
}

export_options() {
  local name IFS=,
  export TEST_OPTIONS=
  for name in "${!options[@]}"; do
    TEST_OPTIONS+="$name${options[$name]:+=${options[$name]}} "
  done
  ((${#NAMES[@]} == 0)) || TEST_OPTIONS+="names=${NAMES[*]// */}"
}

# expect_names KNOWN…: exits unless each of NAMES is known.
expect_names() {
  local name
  for name in "${NAMES[@]}"; do
    is_among "$name" "$@" || usage_error "there is no '$name'; choose from: $*"
  done
}
