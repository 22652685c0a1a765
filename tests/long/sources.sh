# shellcheck shell=bash
# Sources, targets and recordings with other projects' servers.

# need_conda COMMAND=PACKAGE…: installs missing programs from conda-forge, and puts them in PATH.
need_conda() {
  local pair
  for pair in "$@"; do
    PATH=$PATH:$TOOLS/conda-${pair%%=*}/bin
    command -v "${pair%%=*}" >/dev/null && continue
    command -v micromamba >/dev/null ||
      { echo "put ${pair%%=*} in PATH, or install micromamba, which gets it from conda-forge"; return 1; }
    echo "micromamba create ${pair#*=}"
    micromamba create --quiet --yes --prefix "$TOOLS/conda-${pair%%=*}" --channel conda-forge "${pair#*=}" >/dev/null || return
  done
}

describe 'long sources' '--seconds=120 --release' '9 min' \
  'Pulls from and pushes to MediaMTX by every protocol, through restarts, and records to MinIO.'
run_long_sources() {
  need_conda mediamtx=mediamtx minio=minio-server && step "set up curl" need_apt curl=curl &&
    prepare_e2e && SPEC_TIMEOUT_MS=86400000 step sources run_specs ../long/sources
}

describe 'long cameras' '--count=50 --seconds=60 --release' '2 min' \
  'The CPU and memory for pulled cameras, beside MediaMTX. Use --release.'
run_long_cameras() {
  need_conda mediamtx=mediamtx && prepare_e2e && SPEC_TIMEOUT_MS=86400000 step cameras run_specs ../long/cameras
}
