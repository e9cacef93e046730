# Prints "path kind documented|hidden" for each public path in rustdoc's JSON, written for format 57 (Rust 1.95).
# An item is hidden if it, or anything on its path, has #[doc(hidden)]. A re-export of another crate's item has the
# kind `use`, and that crate lists the members.
.index as $all
| def lookup: $all[tostring] // empty;
  def kind: .inner | if type == "object" then keys[0] else . end;
  def hides: .attrs | tostring | contains("doc(hidden)");

  # the items that a module exports, through any number of re-exports
  def exports($parent; $hidden):
    .inner.module.items[] | lookup | select(.visibility == "public")
    | ($hidden or hides) as $hidden
    | .inner.use as $use
    | (first($use.id // empty | lookup) // .) as $item
    | ($hidden or ($item | hides)) as $hidden
    | if $use.is_glob and $item.inner.module then
        $item | exports($parent; $hidden)
      else
        "\($parent)::\(if $use.is_glob then "\($use.source)::*" else $use.name // .name end)" as $path
        | {$path, $hidden, $item}, ($item | select(.inner.module) | exports($path; $hidden))
      end;

  # fields, variants, a trait's items, and the public items of inherent impls
  def members:
    .inner[]? | objects
    | (.kind.plain?.fields[]?, .kind.tuple?[]?, .variants[]?, (select(has("is_auto")) | .items[]) | values | lookup),
      (.impls[]? | lookup | select(.inner.impl.trait == null) | .attrs as $outer
        | .inner.impl.items[] | lookup | select(.visibility == "public") | .attrs += $outer);

  [.root | lookup | exports(.name; false)]
| .[],
  # a type with several paths has its members under the shortest one, preferably a documented one
  (group_by(.item.id)[] | min_by(.hidden, (.path | length), .path) | . as {$path, $hidden}
    | .item | members | {path: "\($path)::\(.name)", hidden: ($hidden or hides), item: .})
| "\(.path) \(.item | kind | sub("struct_"; "")) \(if .hidden then "hidden" else "documented" end)"
