# shellcheck shell=bash
# The part of .ci/release in which a release writes each format of stored data, and this tree opens it. The programs of
# a release are in RELEASE/bin, and those of this tree in git/bin.

# member FOLDER TOPIC GROUP PROPERTY...: becomes that build's member, in a ZooKeeper group.
member() { exec "$1/bin/member" "$2" "zookeeper.connect=$ZOOKEEPER" "group.id=$3" auto.offset.reset=smallest "${@:4}"; }
# read_from FOLDER STORAGE and read_as FOLDER COORDINATION: that member, for the caller's $old or $group.
read_from() { member "$1" "$old" "$old-$2" "offsets.storage=$2" dual.commit.enabled=false; }
read_as() { member "$1" "$group" "$group" "bootstrap.servers=$BROKERS" "troupe.coordination=$2"; }
has_member() { git/bin/troupe verify --zookeeper "$ZOOKEEPER" --group "$1" &>/dev/null; }

# fill TOPIC SIZE: creates a topic with 100 records of that size, and its dead letter topic.
fill() {
  cluster topic "$1" --partitions 2
  cluster topic "$1.letters" --partitions 2
  cluster produce "$1" --records 100 --size "$2"
}

# open_format_1 RELEASE SIZE: the release reads 100 records of that size. This tree reads the same dead letters, exports
# the same file, and resumes exactly at the second hundred.
open_format_1() {
  local old=$1 size=$2 flags=(--zookeeper "$ZOOKEEPER")
  fill "$old" "$size"
  for store in zookeeper kafka; do
    step consume 90 read_from "$old" $store
    expect_records "$size" '7$'
  done
  step "$old/bin/troupe" offsets export "${flags[@]}" --group "$old-zookeeper" --output-file old.offsets
  step consume 20 member "$old" "$old.letters" "$old-old-reader"
  mv output old.letters

  step consume 20 member git "$old.letters" "$old-new-reader"
  diff old.letters output
  step git/bin/troupe offsets export "${flags[@]}" --group "$old-zookeeper" --output-file new.offsets
  cmp old.offsets new.offsets
  cluster produce "$old" --records 100 --size 4
  for store in zookeeper kafka; do
    step consume 90 read_from git $store
    expect_records 4 '7$'
  done
  step git/bin/troupe offsets import "${flags[@]}" --input-file old.offsets
  step consume 90 read_from git zookeeper
  expect_records 4 '7$'
  rm old.offsets new.offsets
}

# open_format_2 RELEASE: a bridge of the release records its cluster, and reads before and after a move to the brokers.
# This tree finds the same cluster and stage, resumes at the bridge's commits, and moves the group back.
open_format_2() {
  local old=$1 group=$1-moved
  local flags=(--zookeeper "$ZOOKEEPER" --bootstrap-server "$BROKERS" --group "$group")
  fill "$group" 3
  step consume 90 read_as "$old" bridge
  step "$old/bin/troupe" groups move "${flags[@]}" --to kafka --execute
  cluster produce "$group" --records 100 --size 4
  step consume 90 read_as "$old" bridge
  expect_records 4 '7$'

  for build in "$old" git; do
    "$build/bin/troupe" --output json groups move "${flags[@]}" --to zookeeper | jq -c '.[] | [.stage, .blockers]' >"$build/stage"
    "$build/bin/troupe" groups set-cluster "${flags[@]}" 2>&1 | grep -oE 'belongs to cluster ".*"' >"$build/cluster"
  done
  step diff "$old/stage" git/stage
  step diff "$old/cluster" git/cluster
  cluster produce "$group" --records 100 --size 5
  step consume 90 read_as git bridge
  expect_records 5 '7$'
  step git/bin/troupe groups move "${flags[@]}" --to zookeeper --execute
  cluster produce "$group" --records 100 --size 6
  step consume 90 read_as git zookeeper
  expect_records 6 '7$'

  # a move of a running bridge waits for the metadata of its commits
  read_as "$old" bridge &
  wait_until has_member "$group"
  step git/bin/troupe groups move "${flags[@]}" --to kafka --execute
  kill $!
  wait $!
}

# open_format_3 RELEASE: stamps, leader epochs, Spring's format and redrive progress.
open_format_3() {
  open_stamps "$1" "$1-stamped-in-kafka"
  open_stamps "$1" "$1-stamped-in-zookeeper" "zookeeper.connect=$ZOOKEEPER"
  open_leader_epoch "$1"
  open_retries "$1"
}

# read_topic FOLDER TOPIC PROPERTY...: becomes that build's member, in a group of the topic's name.
read_topic() { exec "$1/bin/member" "$2" "bootstrap.servers=$BROKERS" "group.id=$2" auto.offset.reset=smallest "${@:3}"; }

# open_stamps RELEASE TOPIC PROPERTY...: the topic grows after the release has read it. Only the stamp tells this tree
# to read the added partitions from their beginning, and a misread topic id would repeat the first hundred.
open_stamps() {
  local old=$1 topic=$2
  fill "$topic" 3
  step consume 90 read_topic "$old" "${@:2}"
  cluster topic "$topic" --partitions 4
  cluster produce "$topic" --records 100 --size 4
  step consume 90 read_topic git "${@:2}" auto.offset.reset=largest
  expect_records 4 '7$'
}

# open_leader_epoch RELEASE: the log loses its second hundred after the release has committed it, and grows to the same
# length again. Only the offset's leader epoch tells this tree to read the new records.
open_leader_epoch() {
  local old=$1 topic=$1-truncated folder segment broker length
  cluster topic "$topic" --partitions 1
  cluster topic "$topic.letters" --partitions 1
  cluster produce "$topic" --records 100 --size 3
  folder=$(sed -n 's/^folder=//p' running)
  segment=$(echo "$folder"/broker-*/data/"$topic"-0/*.log)
  broker=$(basename "${segment%/data/*}")
  length=$(stat --format %s "$segment")
  cluster produce "$topic" --records 100 --size 4
  step consume 180 read_topic "$old" "$topic"
  # the other broker is then the controller, and raises the epoch
  step cluster kill "$broker"
  truncate --size "$length" "$segment"
  step cluster restart "$broker"
  cluster produce "$topic" --records 100 --size 5
  step consume 90 read_topic git "$topic"
  expect_records 5 '7$'
}

# letters FOLDER COMMAND FLAG...: that build's `troupe dead-letters`.
letters() { "$1/bin/troupe" --output json dead-letters "$2" --bootstrap-server "$BROKERS" "${@:3}"; }

# with_fields_of OLD NEW: prints the objects of the JSON array in the file NEW, without fields that no object in OLD has.
with_fields_of() { jq -cS --slurpfile old "$1" '.[] | with_entries(select(.key | in($old[0] | add)))' "$2"; }

# expect_letters RELEASE TOPIC COUNT: both builds list COUNT letters, and agree on each field that the release has.
expect_letters() {
  letters "$1" list --topic "$2" >old.json
  letters git list --topic "$2" >new.json
  diff <(echo "$3") <(jq 'map(select(.format == "spring")) | length' new.json)
  diff <(jq -cS '.[]' old.json | sort) <(with_fields_of old.json new.json | sort)
}

# open_retries RELEASE: the release leaves 20 waiting retries and 20 letters, and has redriven the first 10 letters. This
# tree redrives only the other 10, and handles all 40 records with their origins.
open_retries() {
  local old=$1 topic=$1-retried
  local redrive=(redrive --topic "$topic.letters" --group "$topic" --execute)
  fill "$topic" 3
  cluster topic "$topic.retries" --partitions 2
  step consume 80 "$old/bin/retrier" "$BROKERS" "$topic" failing
  step letters "$old" "${redrive[@]}"
  cluster produce "$topic" --records 100 --size 4
  step consume 80 "$old/bin/retrier" "$BROKERS" "$topic" failing
  expect_records 4 '[37]$'

  step expect_letters "$old" "$topic.letters" 20
  step expect_letters "$old" "$topic.retries" 30
  step letters git "${redrive[@]}"
  step expect_letters "$old" "$topic.retries" 40
  step consume 40 git/bin/retrier "$BROKERS" "$topic" mended
  "$old/bin/troupe" --output json consume --bootstrap-server "$BROKERS" --topic "$topic" --from-beginning \
    --max-messages 200 --timeout-ms 60000 >source.json
  diff <(jq -r '"\(.topic) \(.partition) \(.offset) \(.value)"' source.json | grep '[37]$' | sort) output
}

# redrive_until_rejected FOLDER SUMMARY FLAG...: that build's redrive ends at a rejected letter, with this summary.
redrive_until_rejected() {
  local code=0
  letters "$1" redrive "${@:3}" 2>redrive.log || code=$?
  cat redrive.log
  diff <(echo 3) <(echo $code)
  grep -F "letters redriven: $2" redrive.log
}

# open_format_4 RELEASE: the release writes 11 letters that name their retry topic. The first is too large for that
# topic, so the release's redrive stores only the 10 behind it. This tree finds the retry topic in the header, repeats
# none of the 10, and still knows that the first is open.
open_format_4() {
  local old=$1 topic=$1-rejected
  local flags=(--topic "$topic.letters" --group "$topic" --execute)
  cluster topic "$topic" --partitions 1
  cluster topic "$topic.letters" --partitions 1
  cluster topic "$topic.retries" --partitions 1 --config max.message.bytes=50000
  cluster topic "$topic.roomy" --partitions 1

  # random, so that compression does not make it fit; the retrier gives up a value that ends in 3
  echo "$(head --bytes 90000 /dev/urandom | base64 --wrap 0)3" >large
  step "$old/bin/troupe" produce --bootstrap-server "$BROKERS" --topic "$topic" <large
  cluster produce "$topic" --records 100 --size 3
  step consume 80 "$old/bin/retrier" "$BROKERS" "$topic" failing
  step redrive_until_rejected "$old" "10 of 11" "${flags[@]}"
  # with the 10 records that wait for their retry
  step expect_letters "$old" "$topic.retries" 20

  step expect_letters "$old" "$topic.letters" 11
  diff <(echo "$topic.retries") <(jq -r 'map(.retry_topic) | unique[]' new.json)
  step redrive_until_rejected git "0 of 1," "${flags[@]}"
  step expect_letters "$old" "$topic.retries" 20

  step letters git redrive "${flags[@]}" --to "$topic.roomy"
  step expect_letters "$old" "$topic.roomy" 1
  jq -r '.[].value' new.json | cmp large -
}

# open_format_5 RELEASE: the release writes values, deletions, expiries and timers to a changelog. This tree prints the
# same records, finds the last seal in the stamp, restores the state, fires the timer and repeats no input.
open_format_5() {
  local old=$1 topic=$1-stateful build seal
  cluster topic "$topic" --partitions 1
  cluster topic "$topic.state" --partitions 1 --config cleanup.policy=compact
  cluster topic "$topic.empty" --partitions 1 --config cleanup.policy=compact

  # in two runs, so that the changelog has an entry before its deletion
  send_commands "$old" "$topic" "put 1 one" "put -2 minus" "put 3 three" "lend 4 lasting 86400" "wake cancelled 40"
  send_commands "$old" "$topic" "delete 3" "cancel cancelled" "lend 5 expired 30" "wake kept 40"

  for build in "$old" git; do
    "$build/bin/troupe" --output json changelog --bootstrap-server "$BROKERS" --topic "$topic.state" >"$build/changelog.json"
  done
  step diff <(jq -cS '.[]' "$old/changelog.json") <(with_fields_of "$old/changelog.json" git/changelog.json)

  # only the stamp tells this tree that an empty changelog lacks something
  seal=$(jq 'map(.seal) | max' "$old/changelog.json")
  git/bin/keeper "$BROKERS" "$topic" "$topic.empty" 2>"$topic.log" &
  step wait_until grep -s "the committed offset includes seal $seal," "$topic.log"
  kill $!
  wait $!

  step consume 1 git/bin/keeper "$BROKERS" "$topic" "$topic.state"
  diff - output <<<'alarm kept: [(-2, "minus"), (1, "one"), (4, "lasting")] [("minus", -2), ("one", 1), ("three", 3)]'
}

# send_commands RELEASE TOPIC COMMAND...: that release's keeper applies the commands, and commits.
send_commands() {
  local old=$1 topic=$2 commands=("${@:3}")
  printf '%s\n' "${commands[@]}" | "$old/bin/troupe" produce --bootstrap-server "$BROKERS" --topic "$topic"

  step consume ${#commands[@]} "$old/bin/keeper" "$BROKERS" "$topic" "$topic.state"
  diff <(printf '%s\n' "${commands[@]}" | sort) output
}

# open_format_6 RELEASE: the release commits offset 100, with output for only the first 90 records. This tree starts at
# the stored offset 90. Only the stamp tells it that the last ten have had no output, which it would otherwise drop.
open_format_6() {
  local old=$1 topic=$1-emitted
  cluster topic "$topic" --partitions 1
  cluster topic "$topic.events" --partitions 1
  cluster produce "$topic" --records 100 --size 3

  step consume 100 "$old/bin/emitter" "$BROKERS" "$topic" 0 90
  step consume 10 git/bin/emitter "$BROKERS" "$topic" 90 100

  git/bin/troupe consume --bootstrap-server "$BROKERS" --topic "$topic.events" --from-beginning \
    --isolation-level read_committed --max-messages 100 --timeout-ms 60000 >output
  expect_records 3
}

# upgrade_from_latest RELEASE: replaces members whose default start is the log's end, in each kind of consumer group.
upgrade_from_latest() {
  local servers=bootstrap.servers=$BROKERS
  upgrade_running_group "$1" "$1-in-zookeeper" "zookeeper.connect=$ZOOKEEPER"
  upgrade_running_group "$1" "$1-on-brokers" "$servers"
  upgrade_without_commits "$1" "$1-uncommitted" "$servers" enable.auto.commit=false
}

# start_member FOLDER TOPIC PROPERTY...: starts that build's member with its own default start. It appends to `output`.
start_member() { RUST_LOG=info "$1/bin/member" "$2" "group.id=$2" "${@:3}" >>output 2>>"$2.log" & }

# has_positions TOPIC: the members have chosen the start of both partitions.
has_positions() { (($(grep -c 'position reset' "$1.log") >= 2)); }

# end_member PID: terminates a member, which must exit with 0.
end_member() {
  kill "$1"
  wait "$1"
}

# upgrade_running_group RELEASE TOPIC PROPERTY...: two members of the release skip the first hundred records. This tree
# replaces one after the other, while they work. Each later record is handled once, and none of the first hundred.
upgrade_running_group() {
  local old=$1 topic=$2 members=() member size=3 handled=0
  fill "$topic" $size
  : >output
  : >"$topic.log"
  for member in first second; do
    start_member "$old" "${@:2}"
    members+=($!)
  done
  wait_until has_positions "$topic"

  for member in "${members[@]}"; do
    cluster produce "$topic" --records 100 --size $((++size))
    wait_until has_lines $((handled + 10))
    start_member git "${@:2}"
    members+=($!)
    end_member "$member"
    wait_until has_lines $((handled += 90))
  done

  cluster produce "$topic" --records 100 --size 6
  wait_until has_lines 270
  end_member "${members[2]}"
  end_member "${members[3]}"
  step diff <(for size in 4 5 6; do seq -f "%0${size}g" 0 99; done | grep -v '7$' | sort) <(sort output)
}

# upgrade_without_commits RELEASE TOPIC PROPERTY...: a member of the release skips a hundred records, and commits nothing.
# This tree reads them, and logs their number.
upgrade_without_commits() {
  local old=$1 topic=$2
  fill "$topic" 3
  : >output
  : >"$topic.log"
  start_member "$old" "${@:2}"
  wait_until has_positions "$topic"
  end_member $!
  diff /dev/null output

  start_member git "${@:2}"
  wait_until has_lines 90
  end_member $!
  expect_records 3 '7$'
  step diff <(echo 100) <(grep -oP 'backlog=\K\d+' "$topic.log" | jq --slurp add)
}
