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
    echo "$1 is missing: install ${*:2}" >&2
    exit 1
  fi
  step apt-get -o DPkg::Lock::Timeout=600 -q update
  step apt-get -o DPkg::Lock::Timeout=600 -q install -y "${@:2}"
}
