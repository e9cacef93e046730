# shellcheck shell=bash
# Functions of the scripts in this folder.

# step COMMAND...: announces a command and runs it.
step() {
  printf '\n== [%4d s] %s\n' "$SECONDS" "$*"
  "$@"
}

# need PROGRAM PACKAGE...: installs Debian packages if the program is missing. PROGRAM may be a path pattern.
need() {
  command -v "$1" >/dev/null && return
  [[ $1 == /* ]] && compgen -G "$1" >/dev/null && return
  if [ "$(id -u)" != 0 ]; then
    echo "$1 is missing: run apt-get install ${*:2}" >&2
    exit 1
  fi
  step apt-get -o DPkg::Lock::Timeout=600 -q update
  step apt-get -o DPkg::Lock::Timeout=600 -q install -y "${@:2}"
}

# What the feature `kerberos` needs to compile.
need_kerberos() {
  need krb5-config libkrb5-dev
  need '/usr/lib/llvm-*/lib/libclang.so' libclang-dev
  need pkg-config pkg-config
}

# Builds the executables of the examples, which tests on real servers start. `cargo test --test NAME` does not.
build_examples() { step cargo build --profile test --workspace --examples; }

# from_conda FOLDER ARGUMENT...: installs packages of conda-forge into FOLDER, unless that was done, and puts their
# programs first on the PATH.
from_conda() {
  if [ ! -e "$1/complete" ]; then
    rm -rf "$1"
    step micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$@"
    touch "$1/complete"
  fi
  PATH=$1/bin:$PATH
}

# by_rustup FOLDER ARGUMENT...: runs rustup, or returns 1 if conda-forge's Rust in FOLDER must be used instead.
by_rustup() {
  [ ! -e "$1/complete" ] || return 1
  command -v rustup >/dev/null && step rustup "${@:2}" && return
  command -v micromamba >/dev/null && return 1
  echo "\`rustup ${*:2}\` did not succeed: run it yourself, or install micromamba to use conda-forge's Rust" >&2
  exit 1
}
