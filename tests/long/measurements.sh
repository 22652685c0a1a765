# shellcheck shell=bash
# The figures of docs/performance.md that compare a release build with something else.

# measure NAME FILE PACKAGE…: installs the packages, builds a release and runs the script.
measure() {
  step "set up $1" need_apt ip=iproute2 "${@:3}" || return
  [[ -n ${E2E_HEADWATER:-} ]] || build_release || return
  E2E_HEADWATER=${E2E_HEADWATER:-$CARGO_TARGET_DIR/release/headwater} node_script "$1" "$2"
}

describe 'long ladder-cost' '' '5 min' "Measures a ladder's CPU and quality beside ffmpeg's."
run_long_ladder_cost() { measure ladder-cost tests/renditions/cost.mjs ffmpeg=ffmpeg; }

describe 'long nginx' '' '3 min' 'Measures the CPU of an RTMP publisher and of a segment, beside nginx.'
run_long_nginx() { measure nginx tests/nginx/cost.mjs ffmpeg=ffmpeg nginx=nginx-light libnginx-mod-rtmp wrk=wrk; }

describe 'long peers' '[NAME…] --count=100' '17 min' \
  'Measures https beside nginx, webrtc and idle beside MediaMTX and SRS (if SRS=PATH is set), growth with the load, and a short queue.'
run_long_peers() {
  local all=(https webrtc idle growth queue) name
  expect_names "${all[@]}"
  ((${#NAMES[@]})) || NAMES=("${all[@]}")
  for name in "${NAMES[@]}"; do
    case $name in
      https) measure https tests/peers/https.mjs nginx=nginx-light h2load=nghttp2-client openssl=openssl ;;
      growth | queue) measure "$name" "tests/peers/$name.mjs" ;;
      *) need_conda mediamtx=mediamtx && measure "$name" "tests/peers/$name.mjs" ;;
    esac || return
  done
}

describe 'long rooms' '' '2 min' 'Measures bids beside the bare Raft log, and chat to 10,000 listeners.'
run_long_rooms() { measure rooms tests/rooms/measure.mjs wrk=wrk; }

describe 'long sale' '' '8 min' "Measures a sale's bids beside the last release, and its page with 2,000 lots and 5,000 listeners."
run_long_sale() {
  step "set up e2e" setup_e2e && step "build $LAST_RELEASE" build_released "$LAST_RELEASE" &&
    measure sale tests/rooms/sale.mjs
}
