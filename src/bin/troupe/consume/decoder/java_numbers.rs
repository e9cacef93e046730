//! Formats numbers like `Float.toString` and `Double.toString` of Java 19 and later: the shortest digits that
//! round-trip, with an exponent outside the range from 0.001 to 10,000,000.

pub fn double(number: f64) -> String {
    java(number.abs(), format!("{number:e}"), number.to_string())
}

pub fn float(number: f32) -> String {
    java(number.abs().into(), format!("{number:e}"), number.to_string())
}

/// Converts Rust's `scientific` or `plain` notation of a number, chosen by its `magnitude`.
fn java(magnitude: f64, scientific: String, plain: String) -> String {
    if magnitude.is_nan() {
        return plain;
    }
    if magnitude.is_infinite() {
        return plain.replace("inf", "Infinity");
    }

    // In both notations, Java prints at least one digit after the point.
    if magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
        return if plain.contains('.') { plain } else { plain + ".0" };
    }

    match scientific.split_once('e') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        Some((digits, exponent)) => format!("{digits}E{exponent}"),
        None => scientific,
    }
}
