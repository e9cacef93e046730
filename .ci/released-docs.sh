# shellcheck shell=bash
# The part of .ci/release that builds the examples and the pages of a release as an application would: in a package of
# their own, whose only dependency on Troupe is this tree's `kafka-troupe`. Whatever fails must be in api/upgrades.txt.

# write_docs_package RELEASE: writes that package into the folder `released-docs`.
write_docs_package() {
  local old=$1 package=released-docs

  mkdir -p $package/src
  cp -r "$old"/{README.md,docs,examples} new/Cargo.lock $package
  cp -r "$old/src/guide" $package/src
  echo 'pub mod guide;' >$package/src/lib.rs
  # The demo is no application: it uses the inner crates to inject faults.
  rm -r $package/examples/demo
  sed -i 's|path = "../.."|path = "../../../new"|' $package/examples/*/Cargo.toml

  # Its other dependencies are those that the release's examples and doctests could use.
  cargo metadata --manifest-path "$old/Cargo.toml" --no-deps --format-version 1 | jq -r '
    .packages[] | select(.name == "kafka-troupe") | .dependencies
    | (map(select(.name == "kafka-troupe"))[0].features) as $features
    | "[package]", "name = \"released-docs\"", "edition = \"2024\"", "[dependencies]",
      "kafka-troupe = { path = \"../new\", features = \($features) }",
      (map(select(.source)) | group_by(.name)[]
        | "\(.[0].name) = { version = \"\(.[0].req)\", default-features = \(any(.uses_default_features)), "
          + "features = \(map(.features[]) | unique) }")' >$package/Cargo.toml
}

# broken_examples FLAG...: runs `cargo check` with these flags, and prints the first file of each target that fails.
broken_examples() {
  cargo check --keep-going --message-format json "$@" >messages.json && return

  jq -r 'select(.message.level == "error") | .message.rendered' messages.json >&2
  # grep fails if the error is in no example, which no upgrade step excuses
  jq -r 'select(.message.level == "error") | .target.src_path' messages.json | grep -oP '/released-docs/\Kexamples/.*'
}

# broken_pages: runs the doctests, and prints the name of each that fails, such as `guide::handlers (line 25)`.
broken_pages() {
  cargo test --doc --manifest-path released-docs/Cargo.toml | tee doctests.log >&2 && return

  grep -oP '^test .* - \K.*\(line \d+\)(?=.* FAILED$)' doctests.log
}

# expect_upgrade_steps FILE: FILE names exactly the failures of the list, and the changelog has the step of each.
expect_upgrade_steps() {
  local list=.ci/api/upgrades.txt changes name words
  sed '/^#/d; /^$/d' new/$list >listed

  if ! diff <(sed 's/: .*//' listed | sort) <(sort -u "$1"); then
    echo "> fails and is not in $list: keep it working, or list it with its upgrade step." >&2
    echo "< is listed and does not fail: remove it from the list." >&2
    exit 1
  fi

  # the changelog's first section, as one line
  changes=$(awk '/^## / { sections++ } sections == 1' new/CHANGELOG.md | tr -s ' \n' ' ')
  while IFS= read -r name; do
    words=${name#*: }
    if [[ $name != *": "?* || $changes != *"$words"* ]]; then
      echo "$list quotes no upgrade step of the changelog's first section in this line: $name" >&2
      exit 1
    fi
  done <listed
}

compile_released_docs() {
  local manifest
  write_docs_package "$1"
  refresh new
  refresh released-docs

  broken_examples --manifest-path released-docs/Cargo.toml --examples >broken
  for manifest in released-docs/examples/*/Cargo.toml; do
    broken_examples --manifest-path "$manifest" --all-targets >>broken
  done
  broken_pages >>broken

  step expect_upgrade_steps broken
}
