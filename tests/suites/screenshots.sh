# shellcheck shell=bash
# The manual's images.

describe screenshots '--seconds=300 --release' '7 min' \
  'Makes docs/images anew from a running cluster, as root. Its charts cover that many seconds.'
run_screenshots() {
  step "set up screenshots" need_apt pngquant=pngquant fonts-roboto-unhinted fonts-liberation &&
    prepare_e2e && node_script screenshots tests/e2e/screenshots/all.mjs
}
