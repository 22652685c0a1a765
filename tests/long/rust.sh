# shellcheck shell=bash
# Long runs of the Rust tests that start real nodes.

# rust_tests NAME FILTERSET: runs tests one at a time, ignored ones too, with their output. NAMES narrow
# the set further.
rust_tests() {
  step "set up unit" setup_unit && build && step "$1" nextest -E "$2" --run-ignored all --no-capture "${NAMES[@]}"
}

describe 'long soak' '--seconds=600' '11 min' \
  'Publishers are killed under 90 viewers of a release build. No media may be dropped, and nothing may leak.'
run_long_soak() {
  step "set up unit" setup_unit && step "set up build" need_nextest &&
    step soak cargo nextest run --release --locked --workspace -E 'binary(nodes) & test(/^soak::/)' --no-capture
}

describe 'long conformance' '--seconds=60' '5 min' 'Checks LL-HLS playlists and parts against the specification.'
run_long_conformance() { rust_tests conformance 'binary(nodes) & test(/^low_latency::/)'; }

describe 'long srt-loss' '--seconds=60' '1 min' 'SRT at 3 % loss and 30 ms of jitter must lose no frame.'
run_long_srt_loss() { rust_tests srt-loss 'binary(nodes) & test(/^protocols::srt::loss::/)'; }

describe 'long flood' '--seconds=30 --strict' '2 min' \
  'Viewers must not notice a flood from one address, nor changes of keys and certificates.'
run_long_flood() { rust_tests flood 'binary(nodes) & test(/^access::.*(fifty_viewers|a_flood_from)/)'; }

describe 'long cluster' '[FILTER…] --count=20 --strict --keep' '30 min' \
  'The fault tests of three origins, with more viewers, kills and blackouts.'
run_long_cluster() { rust_tests cluster 'binary(nodes) & test(/^cluster::/) - test(rooms::)'; }

describe 'long auction' '--count=10 --keep' '5 min' 'Auctions in which the owner and then the leader are killed.'
run_long_auction() { rust_tests auction 'test(no_acknowledged_bid)'; }

describe 'long storm' '--seconds=1800 --keep' '35 min' \
  'Bids while disks fill, files are damaged and origins are replaced.'
run_long_storm() { rust_tests storm 'test(every_receipt_outlasts)'; }

describe 'long regions' '[FILTER…] --seconds=300 --count=1 --strict --keep' '17 min' \
  'Nodes in three regions: equal bytes everywhere, partitions, a lost region, rolling restarts and a lossy long link.'
run_long_regions() { rust_tests regions 'binary(nodes) & test(/^regions::/) - test(/^regions::(gateway|chaos)::/)'; }

describe 'long gateway' '--count=20 --strict --keep' '10 min' 'The same nine nodes, while a gateway is killed.'
run_long_gateway() { rust_tests gateway 'binary(nodes) & test(/^regions::gateway::/)'; }

describe 'long chaos' '--seconds=1800 --seed=1 --strict --keep' '35 min' \
  'The same nine nodes, with a random fault every 20 s.'
run_long_chaos() { rust_tests chaos 'binary(nodes) & test(/^regions::chaos::/)'; }

describe 'long hop' '' '1 min' 'Measures the latency and overhead of one hop between nodes.'
run_long_hop() { rust_tests hop 'package(headwater-relay) & test(hop::tests::measure::)'; }
