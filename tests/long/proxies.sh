# shellcheck shell=bash
# The manual's recipes for proxies, load balancers and NAT.

describe 'long proxies' '--seconds=70 --release' '7 min' \
  "The manual's recipes with nginx, Caddy, HAProxy and Traefik, and WebRTC through forwarded ports."
run_long_proxies() {
  step "set up the proxies" need_apt nginx=nginx-light caddy=caddy haproxy=haproxy && need_conda traefik=traefik &&
    prepare_e2e && SPEC_TIMEOUT_MS=3600000 step proxies run_specs ../long/proxies
}
