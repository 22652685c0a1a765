# shellcheck shell=bash
# The npm package in a Next.js project.

describe 'long next' --release '1 min' \
  'Builds examples/next with the packed library, which renders on the server and plays a protected stream.'
run_long_next() {
  export NEXT_TELEMETRY_DISABLED=1
  step "set up e2e" setup_specs && step "set up Next.js" install_next_example && build_node &&
    step next run_specs ../long/next
}

install_next_example() {
  local project=$OUT/next
  rm -rf "$project" && mkdir -p "$project" &&
    cp -r examples/next/{app,next.config.ts,tsconfig.json,package.json,package-lock.json} "$project" &&
    install_with_library "$project"
}
