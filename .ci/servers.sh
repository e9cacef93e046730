# shellcheck shell=bash
# Functions that run programs against real servers. They keep their files in the current folder.

# wait_until COMMAND...: polls while the last background job runs, for at most 5 minutes.
wait_until() {
  local deadline=$((SECONDS + 300))
  until "$@"; do
    if ((SECONDS > deadline)) || ! kill -0 $!; then
      echo "never became true: $*" >&2
      exit 1
    fi
    sleep 0.2
  done
}

# start_cluster PROGRAM FLAG...: starts servers with that build of `cluster`, and exports ZOOKEEPER and BROKERS.
start_cluster() {
  cluster_program=$1
  "$cluster_program" --state "$PWD/running" up --any-ports "${@:2}" &
  wait_until grep -qs '^zookeeper=' running
  ZOOKEEPER=$(sed -n 's/^zookeeper=//p' running)
  BROKERS=$(sed -n 's/^bootstrap=//p' running)
  export ZOOKEEPER BROKERS
}

cluster() { "$cluster_program" --state "$PWD/running" "$@"; }

stop_cluster() {
  cluster down
  wait
}

has_lines() { (($(wc -l <output) >= $1)); }

# consume COUNT COMMAND...: sends a consumer $signal or SIGTERM after COUNT lines, and leaves them sorted in the file
# `output`. The consumer must exit with 0.
consume() {
  : >output
  "${@:2}" >>output &
  wait_until has_lines "$1"
  kill -s "${signal:-TERM}" $!
  wait $!
  sort -o output output
}

# expect_records WIDTH [PATTERN]: `output` ends its lines in the numbers 0 to 99, once each, except for PATTERN.
expect_records() { diff <(seq -f "%0$1g" 0 99 | grep -v "${2:-^$}") <(sed 's/.* //' output | sort); }
