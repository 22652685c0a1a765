# shellcheck shell=bash disable=SC2034 # The scripts that source it use the variables.
# What the scripts of a release share.
set -euo pipefail
shopt -s inherit_errexit
umask 022

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
TARGET=$(realpath -ms "${CARGO_TARGET_DIR:-$ROOT/target}")
TOOLS=$TARGET/tools
PATH=$PATH:$HOME/.cargo/bin
VERSION=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$ROOT/Cargo.toml")
# Red Hat 9 has it.
OLDEST_GLIBC=2.34
# Debian's name of each architecture, and the processor's.
declare -A PROCESSORS=([amd64]=x86_64 [arm64]=aarch64)

say() { printf '\033[1m%s\033[0m\n' "${0##*/}: $*" >&2; }

fail() {
  printf '%s\n' "${0##*/}: $*" >&2
  exit 1
}

# need COMMAND=PACKAGE… PACKAGE…: installs the Debian packages that are missing.
need() {
  (
    OUT=$TOOLS
    mkdir -p "$OUT"
    # shellcheck source=tests/door/install.sh
    source "$ROOT/tests/door/install.sh"
    need_apt "$@" >&2
  )
}

# own_apt ARGUMENT…: apt-get with lists and a cache of its own, for both architectures. It changes nothing on the system.
own_apt() {
  mkdir -p "$TOOLS"/apt/{lists,archives}/partial
  apt-get -qq -o "Dir::State::Lists=$TOOLS/apt/lists" -o "Dir::Cache=$TOOLS/apt" -o Debug::NoLocking=true \
    -o APT::Architectures::=amd64 -o APT::Architectures::=arm64 -o "APT::Sandbox::User=$(id -un)" "$@" >&2
}

# unpack_packages FOLDER PACKAGE…: the files of Debian packages such as `libc6:arm64`, without those that they need.
unpack_packages() {
  local folder=$1 downloads package
  downloads=$(mktemp -d)
  own_apt update
  (cd "$downloads" && own_apt download "${@:2}")
  mkdir -p "$folder"
  for package in "$downloads"/*.deb; do
    dpkg-deb --extract "$package" "$folder"
  done
  rm -r "$downloads"
}

# architecture_of PROGRAM
architecture_of() {
  case $(LC_ALL=C readelf --file-header "$1") in
    *X86-64*) echo amd64 ;;
    *AArch64*) echo arm64 ;;
    *) fail "$1 is no Linux program for amd64 or arm64" ;;
  esac
}

# libraries_of PROGRAM: the names of the shared libraries that it needs.
libraries_of() {
  LC_ALL=C readelf --dynamic "$1" | sed -n 's/.*Shared library: \[\(.*\)]/\1/p'
}

# newest_glibc_of PROGRAM: the newest version of glibc that it asks for.
newest_glibc_of() {
  LC_ALL=C readelf --version-info "$1" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' | sort --version-sort | tail -n 1
}

# pack_folder FOLDER ARCHIVE: the same files always give the same bytes.
pack_folder() {
  tar --create --sort=name --owner=0 --group=0 --numeric-owner "--mtime=@${SOURCE_DATE_EPOCH:-$(date +%s)}" \
    --directory "$(dirname "$1")" "$(basename "$1")" | gzip --no-name --best >"$2"
}
