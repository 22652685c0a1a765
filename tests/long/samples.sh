# shellcheck shell=bash
# The samples and schemas that the standards' own groups publish.

# On GitHub, each with the commit that was tried.
SAMPLE_SOURCES=(
  InteractiveAdvertisingBureau/VAST_Samples@6a60797f3b17f6d371ebe8ee3f511e9944078073
  Comcast/scte35-go@c8075bbaa62e7dfc5083da2fa5856e662b127117
  Dash-Industry-Forum/cpix-test-vectors@e5cef98097a6115d6f561ace5eebba84ce950f3a
  awslabs/speke-reference-server@47cf29ecb920a16f67a65d9c7ff55b42f43665bd
  MPEGGroup/DASHSchema@fb663fdbe71a883b14e4e025e6ad81b43b05590c
)
export E2E_SAMPLES=${E2E_SAMPLES:-$TOOLS/samples}

describe 'long samples' --release '3 min' \
  'Reads the public samples of VAST, SCTE 35 and CPIX, and validates manifests. E2E_SAMPLES=FOLDER has their checkouts.'
run_long_samples() {
  step "set up samples" need_samples && prepare_e2e &&
    step "build the reader of cues" cargo build --locked --workspace --example scte35 &&
    step samples run_specs ../long/samples ../long/schema
}

need_samples() {
  local source folder
  need_apt git=git python3-xmlschema || return
  for source in "${SAMPLE_SOURCES[@]}"; do
    folder=$E2E_SAMPLES/$(basename "${source%@*}")
    [[ -d $folder ]] && continue
    echo "git fetch ${source%@*}"
    git init --quiet "$folder.new" &&
      git -C "$folder.new" fetch --quiet --depth 1 "https://github.com/${source%@*}" "${source#*@}" &&
      git -C "$folder.new" checkout --quiet FETCH_HEAD && mv "$folder.new" "$folder" || return
  done
}
