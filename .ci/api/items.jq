# Prints "path kind" for each documented item of `kafka_troupe`. The input is an array of rustdoc's JSON for that crate
# and the two inner ones, written for format 57 (Rust 1.95).

# Ids are unique only within one crate, so an item carries the position of its crate in `.crate`.
. as $crates
| def lookup($crate): $crates[$crate].index[tostring] // empty | .crate = $crate;
  def kind: .inner | if type == "object" then keys[0] else . end;
  def is_shown: .attrs | tostring | contains("doc(hidden)") | not;
  def key: "\(.path) \(.kind)";

  # where each item is defined, by its path and kind
  ([keys[] as $crate | $crates[$crate].paths | to_entries[] | select(.value.crate_id == 0)
    | {key: (.value | key), value: {$crate, id: .key}}] | from_entries) as $definitions

# the item that a `use` names, or that `use` itself if the item is not Troupe's
| def followed:
    . as $use | .crate as $crate | .inner.use.id as $id
    | first(($id | lookup($crate)),
        ($crates[$crate].paths[$id | tostring] // empty | $definitions[key] // empty | . as {$crate, $id} | $id | lookup($crate)),
        $use);

  # the items that a module exports, through any number of re-exports
  def exports($parent):
    .crate as $crate | .inner.module.items[] | lookup($crate) | select(.visibility == "public" and is_shown)
    | .inner.use as $use
    | (if $use then followed else . end | select(is_shown)) as $item
    | if $use.is_glob then
        $item | exports($parent)
      else
        "\($parent)::\($use.name // .name)" as $path | {$path, $item}, ($item | select(.inner.module) | exports($path))
      end;

  # fields, variants, a trait's items, and the public items of inherent impls
  def members:
    .crate as $crate | .inner[]? | objects
    | (.kind.plain?.fields[]?, .kind.tuple?[]?, .variants[]?, (select(has("is_auto")) | .items[]) | values | lookup($crate)),
      (.impls[]? | lookup($crate) | select(.inner.impl.trait == null and is_shown)
        | .inner.impl.items[] | lookup($crate) | select(.visibility == "public"))
    | select(is_shown);

  [.[0].root | lookup(0) | exports(.name)]
| .[],
  # a type with several paths has its members under the shortest one
  (group_by([.item.crate, .item.id])[] | min_by((.path | length), .path) | .path as $path
    | .item | members | {path: "\($path)::\(.name)", item: .})
| "\(.path) \(.item | kind | sub("struct_"; ""))"
