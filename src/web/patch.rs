//! JSON merge patches (RFC 7396). A patch uses `null` for a removed member, so the inputs must not contain
//! `null`.

use serde_json::{Map, Value};

/// The patch that turns `old` into `new`; `None` if they are equal.
pub(super) fn diff(old: &Value, new: &Value) -> Option<Value> {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            let patch = diff_members(old, new);
            (!patch.is_empty()).then_some(Value::Object(patch))
        }
        (old, new) => (old != new).then(|| new.clone()),
    }
}

fn diff_members(old: &Map<String, Value>, new: &Map<String, Value>) -> Map<String, Value> {
    let gone = old.keys().filter(|name| !new.contains_key(*name)).map(|name| (name.clone(), Value::Null));
    let changed = new.iter().filter_map(|(name, value)| {
        let patch = match old.get(name) {
            Some(old) => diff(old, value)?,
            None => value.clone(),
        };
        Some((name.clone(), patch))
    });
    gone.chain(changed).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Applies a patch as the page does.
    pub(in crate::web) fn merge(target: &mut Value, patch: &Value) {
        let Value::Object(patch) = patch else {
            *target = patch.clone();
            return;
        };
        if !target.is_object() {
            *target = json!({});
        }
        let Some(target) = target.as_object_mut() else { return };
        for (name, patch) in patch {
            if patch.is_null() {
                target.remove(name);
            } else {
                merge(target.entry(name).or_insert(Value::Null), patch);
            }
        }
    }

    #[test]
    fn a_patch_turns_the_old_value_into_the_new() {
        let values = [
            json!({}),
            json!({"a": 1, "b": {"c": 2, "d": [1, 2]}}),
            json!({"a": 1, "b": {"c": 3, "d": [2]}, "e": "x"}),
            json!({"b": {}}),
            json!({"b": 7, "__proto__": {"c": 1}}),
            json!({"a": {"b": {"c": {}}}}),
        ];
        for old in &values {
            for new in &values {
                let mut made = old.clone();
                if let Some(patch) = diff(old, new) {
                    merge(&mut made, &patch);
                }
                assert_eq!(made, *new, "from {old}");
            }
        }
    }

    #[test]
    fn only_what_changed_is_in_a_patch() {
        let old = json!({"topics": {"t": {"0": {"acked": 1, "since": 5}, "1": {"acked": 1}}}, "gone": 1});
        let new = json!({"topics": {"t": {"0": {"acked": 2, "since": 5}, "1": {"acked": 1}}}});
        assert_eq!(diff(&old, &new), Some(json!({"topics": {"t": {"0": {"acked": 2}}}, "gone": null})));
        assert_eq!(diff(&new, &new), None);
    }
}
