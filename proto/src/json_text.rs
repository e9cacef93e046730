//! JSON as text, where the order of keys and the digits of numbers must stay.

/// Removes the white space between the tokens of valid JSON.
pub fn without_white_space(json: &str) -> String {
    let mut compact = String::new();
    let mut is_in_string = false;
    let mut is_escaped = false;

    for character in json.chars() {
        if is_escaped {
            is_escaped = false;
        } else if character == '"' {
            is_in_string = !is_in_string;
        } else if character == '\\' {
            is_escaped = is_in_string;
        }

        if is_in_string || !matches!(character, ' ' | '\t' | '\n' | '\r') {
            compact.push(character);
        }
    }
    compact
}
