# shellcheck shell=bash
# Tests of what deploy/release makes, and of what the registries would get.

describe 'long release' '[PART…]' '10 min, plus 50 for a first release and 25 for the last one' \
  'Makes a release of this commit, and uses it. PART is files, newcomer, service or upgrade.'
run_long_release() {
  local part parts=(files newcomer service upgrade)
  expect_names "${parts[@]}"
  ((${#NAMES[@]} == 0)) || parts=("${NAMES[@]}")
  step release need_release && step "set up release" setup_specs || return
  for part in "${parts[@]}"; do
    step "set up $part" setup_release "$part" && step "$part" run_specs "../../release/$part"
  done
}

# Makes a release, unless target/dist has this commit's for both architectures.
need_release() {
  local tarballs=("$CARGO_TARGET_DIR"/dist/headwater-*-linux-{amd64,arm64}.tar.gz)
  [[ -e ${tarballs[0]} && -e ${tarballs[1]} && $(cat "$CARGO_TARGET_DIR/dist/COMMIT") == "$(git rev-parse HEAD)" ]] ||
    deploy/release
}

setup_release() {
  case $1 in
    files) need_apt buildah podman qemu-user-static man-db zsh fish ;;
    newcomer | service) need_bare_debians ;;
    upgrade) need_bare_debians && build_released "$LAST_RELEASE" && package_released "$LAST_RELEASE" ;;
  esac
}

need_bare_debians() {
  local suite
  need_apt debootstrap systemd-container || return
  for suite in bookworm trixie; do
    as_root tests/release/bare-debian "$suite" "$TOOLS/deploy/bare/$suite" || return
  done
}

# package_released COMMIT: packs its program with its own script.
package_released() {
  need_apt dpkg-dev &&
    CARGO_TARGET_DIR=$TOOLS/released/$1/target "$TOOLS/released/$1/deploy/debian/build" "$E2E_RELEASED"
}

describe 'long registries' '[PART…]' '45 min' \
  'PART is package, in which cargo builds each crate from its archive, or install, which plays what cargo installs from git.'
run_long_registries() {
  expect_names package install
  ((${#NAMES[@]})) || NAMES=(package install)
  if is_among package "${NAMES[@]}"; then
    step package package_crates
  fi
  if is_among install "${NAMES[@]}"; then
    export E2E_HEADWATER=$TOOLS/installed/bin/headwater
    step "set up install" setup_specs demo && step install install_from_git && step "installed demo" run_specs demo
  fi
}

package_crates() {
  local archive file
  rm -f "$CARGO_TARGET_DIR"/package/*.crate
  cargo package --locked --workspace --exclude headwater-tests --exclude headwater-simulation \
    --exclude headwater-features || return
  for archive in "$CARGO_TARGET_DIR"/package/*.crate; do
    (($(stat --format=%s "$archive") <= 10 << 20)) || { echo "$archive is over a registry's 10 MiB"; return 1; }
    for file in README.md LICENSE-MIT LICENSE-APACHE; do
      tar --extract --to-stdout --file "$archive" "$(basename "$archive" .crate)/$file" >/dev/null || return
    done
  done
}

# Without --locked, as most people type it: cargo then takes the newest versions of all dependencies.
install_from_git() {
  CARGO_TARGET_DIR=$TOOLS/installed/build cargo install --force --root "$TOOLS/installed" --git "file://$ROOT" headwater &&
    "$E2E_HEADWATER" --version | grep -F "($(git rev-parse --short=8 HEAD))"
}
