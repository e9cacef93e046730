//! The parts of the manual that must agree with the code.

use kafka_troupe::proto::config::{
    Effect, producer_properties, properties, registry_properties, security_properties,
};

#[test]
fn the_configuration_page_lists_the_property_table() {
    const MARK: &str = "<!-- generated from the property table -->\n";
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/configuration.md");
    let page = std::fs::read_to_string(path).unwrap();
    let mut expected = format!("{}{MARK}", page.split_once(MARK).unwrap().0);
    let (applied, ignored): (Vec<_>, _) = properties().partition(|it| it.effect == Effect::Full);
    for (rows, title) in [
        (applied, "Properties"),
        (security_properties().collect(), "Security"),
        (registry_properties().collect(), "Schema registry"),
        (ignored, "Accepted and ignored"),
    ] {
        expected +=
            &format!("\n## {title}\n\n| Property | Value | Default | Description |\n|---|---|---|---|\n");
        for it in rows {
            expected += &format!("| `{}` | {} | {} | {} |\n", it.key, it.unit, it.default, it.about);
        }
    }
    expected += "\n## Properties of a producer\n\n| Property | Treatment |\n|---|---|\n";
    for (keys, treatment) in producer_properties() {
        expected += &format!("| `{}` | {treatment} |\n", keys.replace(' ', "`, `"));
    }
    if std::env::var_os("TROUPE_UPDATE_DOCS").is_some() {
        std::fs::write(path, &expected).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == expected, "rerun with TROUPE_UPDATE_DOCS=1");
}
