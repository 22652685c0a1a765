# shellcheck shell=bash
# The manual's generated pages. `tests/run e2e reference` checks that they are current.

describe reference '' '1 min' "Writes docs/reference from the node's default configuration and its OpenAPI description."
run_reference() {
  build_node build_for_specs && step reference node tests/e2e/reference/write.mjs
}
