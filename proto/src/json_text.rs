//! JSON as text, where the order of keys and the digits of numbers must stay.

/// Removes the white space between the tokens of valid JSON.
pub fn without_white_space(json: &str) -> String {
    let (mut quoted, mut escaped) = (false, false);
    let is_kept = |&character: &char| {
        let quote = character == '"' && !escaped;
        escaped = quoted && character == '\\' && !escaped;
        quoted ^= quote;
        quoted || !matches!(character, ' ' | '\t' | '\n' | '\r')
    };
    json.chars().filter(is_kept).collect()
}
