# shellcheck shell=bash
# Installs the programs that tests need, unless they are there.

as_root() {
  if ((EUID == 0)); then "$@"; else sudo "$@"; fi
}

# need_apt COMMAND=PACKAGE… PACKAGE…: installs missing packages, detected by command or by name.
need_apt() {
  local pair packages=()
  for pair in "$@"; do
    if [[ $pair == *=* ]]; then
      PATH=$PATH:/usr/sbin:/sbin command -v "${pair%%=*}" >/dev/null
    else
      dpkg-query --show --showformat='${db:Status-Status}' "$pair" 2>/dev/null | grep -qx installed
    fi || packages+=("${pair#*=}")
  done
  ((${#packages[@]} == 0)) && return 0
  echo "apt-get install ${packages[*]}"
  if ! { as_root apt-get update -qq && as_root env DEBIAN_FRONTEND=noninteractive \
    apt-get install -qq -y --no-install-recommends "${packages[@]}" >"$OUT/apt.log" 2>&1; }; then
    tail -n 20 "$OUT/apt.log"
    echo "could not install: ${packages[*]}"
    return 1
  fi
}

# need_crate NAME@VERSION: builds a tool without optimization, which would take longer than it saves.
need_crate() {
  echo "cargo install $1 (several minutes, once)"
  CARGO_TARGET_DIR=$TOOLS/build CARGO_PROFILE_DEV_DEBUG=false \
    cargo install --locked --quiet --debug --root "$TOOLS/cargo" "$1"
}

need_nextest() {
  command -v cargo-nextest >/dev/null && return 0
  need_crate cargo-nextest@0.9.155
}

# conda-forge has a build of cargo-deny; compiling it takes several minutes.
need_cargo_deny() {
  command -v cargo-deny >/dev/null && return 0
  if command -v micromamba >/dev/null; then
    echo "micromamba create cargo-deny"
    micromamba create --quiet --yes --prefix "$TOOLS/deny" --channel conda-forge cargo-deny=0.19 >/dev/null &&
      return 0
  fi
  need_crate cargo-deny@0.19.0
}

# A static ffmpeg with the WHIP muxer, which Debian's lacks. It comes inside a Python package.
need_static_ffmpeg() {
  local folder=$TOOLS/imageio-ffmpeg
  if [[ ! -d $folder/imageio_ffmpeg ]]; then
    echo "pip install imageio-ffmpeg"
    python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
      --no-deps --target "$folder" imageio-ffmpeg==0.8.1 || return 1
  fi
  ln -sf "$folder"/imageio_ffmpeg/binaries/ffmpeg-linux-* "$TOOLS/ffmpeg"
  "$TOOLS/ffmpeg" -hide_banner -muxers | grep -qw whip ||
    { echo "the static ffmpeg has no WHIP muxer"; return 1; }
}

# With its RTSP server, which stands in for a camera.
need_gstreamer() {
  need_apt gst-launch-1.0=gstreamer1.0-tools python3-gi \
    gstreamer1.0-{plugins-base,plugins-good,plugins-bad,plugins-ugly,libav,nice} \
    gir1.2-gst-plugins-b{ase,ad}-1.0 gir1.2-gst-rtsp-server-1.0
}

# Programs of other projects that publish and play in `tests/matrix`.
need_players() {
  need_gstreamer && need_apt mpv=mpv vlc=vlc-bin vlc-plugin-base || return 1
  [[ -d $TOOLS/aiortc ]] && return 0
  # Later versions of cryptography bring OpenSSL 4, with which aiortc does not connect.
  echo "pip install aiortc"
  python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
    --target "$TOOLS/aiortc.new" aiortc==1.16.0 cryptography==46.0.7 && mv "$TOOLS/aiortc.new" "$TOOLS/aiortc"
}

# OpenTelemetry's own definitions, which decode what the node exports.
need_otlp() {
  [[ -d $TOOLS/otlp ]] && return 0
  echo "pip install opentelemetry-proto"
  python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
    --target "$TOOLS/otlp.new" opentelemetry-proto && mv "$TOOLS/otlp.new" "$TOOLS/otlp"
}

# Makes and reads SCTE-35 cues, and serves S3.
need_python_peers() {
  [[ -d $TOOLS/peers ]] && return 0
  echo "pip install threefive moto"
  python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
    --target "$TOOLS/peers.new" threefive 'moto[s3]' flask flask-cors && mv "$TOOLS/peers.new" "$TOOLS/peers"
}

# Debian has no Helm, but it has the libraries with which Helm renders a chart.
need_chart_renderer() {
  [[ $TOOLS/render-chart -nt tests/deploy/render-chart.go ]] && return 0
  need_apt go=golang-go golang-github-masterminds-sprig-dev golang-k8s-sigs-yaml-dev &&
    GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$TOOLS/go-cache \
      go build -o "$TOOLS/render-chart" tests/deploy/render-chart.go
}

need_npm() {
  local folder=$1
  cmp -s "$folder/package-lock.json" "$folder/node_modules/.of-lock" && return 0
  echo "npm ci in ${folder#"$ROOT"/}"
  npm ci --prefix "$folder" --silent --no-audit --no-fund &&
    cp "$folder/package-lock.json" "$folder/node_modules/.of-lock"
}

# Debian's own is too old, so it is not installed here.
need_node() {
  local lowest=26 found
  found=$(node --version 2>/dev/null)
  [[ $found =~ ^v([0-9]+) ]] && ((BASH_REMATCH[1] >= lowest)) && return 0
  echo "the tests need Node.js $lowest or later, and found ${found:-none}: install it from https://nodejs.org"
  return 1
}

setup() {
  need_node && need_apt cc=build-essential cmake=cmake nasm=nasm && need_npm origin/web
}

need_encoders() {
  need_apt ffmpeg=ffmpeg srt-live-transmit=srt-tools python3=python3 &&
    { python3 -m pip --version >/dev/null 2>&1 || need_apt pip3=python3-pip; } &&
    need_static_ffmpeg
}

setup_scripts() {
  need_apt shellcheck=shellcheck && need_npm tests/lint
}

setup_lint() {
  setup_scripts && need_cargo_deny
}

setup_unit() {
  need_apt nft=nftables ip=iproute2 nginx=nginx-light varnishd=varnish \
    strace=strace openssl=openssl faketime=faketime pebble=pebble && need_encoders
}

# What any spec or long run may need.
setup_e2e() {
  local specs
  mapfile -t specs < <(list_specs)
  setup_specs "${specs[@]}"
}

# setup_specs NAME…
setup_specs() {
  local name
  need_apt chromium-headless-shell nft=nftables ip=iproute2 openssl=openssl tini=tini && need_encoders &&
    need_npm tests/e2e && need_npm tests/lint || return
  for name in "$@"; do
    case $name in
      deploy) need_chart_renderer ;;
      irregular) need_apt faketime=faketime ;;
      manual) need_npm docs/site ;;
      matrix) need_players ;;
      monetize) need_python_peers && need_gstreamer ;;
      operations) need_otlp ;;
      package) install_react_example && install_react_18 ;;
      record | vendors) need_python_peers ;;
      settings | sources) need_gstreamer ;;
      tutorial) need_apt curl=curl jq=jq ;;
    esac || return
  done
}

# install_with_library PROJECT PACKAGE…: installs a project's packages, these others, and the packed library.
install_with_library() {
  local project=$1 package
  package=$(npm pack --silent --pack-destination "$project" ./origin/web/sdk) &&
    npm install --prefix "$project" --silent --no-audit --no-fund --prefer-offline "$project/$package" "${@:2}"
}

# A fresh copy of the example with the packed library, made here since the tests have no network.
install_react_example() {
  local project=$OUT/react
  rm -rf "$project" && mkdir -p "$project" &&
    cp -r examples/react/{src,index.html,tsconfig.json,package.json,package-lock.json} "$project" &&
    install_with_library "$project"
}

# The oldest React that the components support.
install_react_18() {
  local project=$OUT/react-18
  rm -rf "$project" && mkdir -p "$project" &&
    install_with_library "$project" react@18.3.1 react-dom@18.3.1 @types/react@18.3.33
}
