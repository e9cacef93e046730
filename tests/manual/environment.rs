//! The manual's settings work with `.env("KAFKA").strict()`, in a process with the variables that they name.

use std::process::Command;

use kafka_troupe_proto::config::{ConsumerConfig, Coordination, SaslConfig, StoreSource};

use super::links::pages;
use super::read;

/// The variable that passes a recipe to the process which checks it.
const RECIPE: &str = "TROUPE_RECIPE";

/// Runs a test of this module again, in a process that has only these variables and the recipe.
fn check_in_process(test: &str, recipe: &str, variables: &[(&str, &str)]) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("environment::{test}")]);
    command.env_clear().env(RECIPE, recipe).envs(variables.iter().copied());

    let printed = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert!(printed.contains(" 1 passed"), "{recipe}\n{printed}");
}

/// The blocks of code in this language.
fn blocks<'a>(page: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    page.split("```").filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

#[test]
fn each_recipe_builds_without_a_warning() {
    if let Ok(recipe) = std::env::var(RECIPE) {
        let builder = ConsumerConfig::builder().env("KAFKA").properties(recipe).strict();
        assert_eq!(builder.clone().build_with_report().unwrap().report, []);
        assert_eq!(builder.build_producer().err(), None);
        return;
    }

    let folder = env!("CARGO_TARGET_TMPDIR");
    let security = read("docs/security.md");
    std::fs::write(format!("{folder}/users_jaas.conf"), blocks(&security, "text").next().unwrap()).unwrap();
    std::fs::write(format!("{folder}/user.password"), "secret").unwrap();

    let manual = String::from_iter(pages().into_iter().map(read));
    let recipes = Vec::from_iter(blocks(&manual, "properties"));
    assert!(recipes.len() > 10, "{recipes:?}");

    for recipe in recipes {
        let references = recipe.split("${env:").skip(1).map(|rest| rest.split_once('}').unwrap().0);

        let mut variables = vec![("KAFKA_GROUP_ID", "billing")];
        if !recipe.contains("metadata.broker.list") {
            variables.push(("KAFKA_BOOTSTRAP_SERVERS", "kafka:9092"));
        }
        variables.extend(references.map(|name| (name, "secret")));
        check_in_process(
            "each_recipe_builds_without_a_warning",
            &recipe.replace("/etc/kafka", folder),
            &variables,
        );
    }
}

#[test]
fn the_variables_of_the_deployment_suit_each_program() {
    let page = read("docs/deployment.md");
    let names = page.split("{ name: KAFKA_").skip(1).map(|rest| rest.split_once(',').unwrap().0);
    let variables = Vec::from_iter(names.map(|name| (format!("KAFKA_{name}"), "billing")));
    let builder = ConsumerConfig::builder().variables("KAFKA", variables).strict();

    for coordination in [Coordination::Kafka, Coordination::Share, Coordination::None] {
        assert_eq!(builder.clone().coordination(coordination).build_with_report().unwrap().report, []);
    }
    assert_eq!(builder.build_producer().unwrap().client().unreported(), []);
}

#[test]
fn a_variable_of_one_line_loses_only_its_line_break() {
    const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n";

    let Ok(recipe) = std::env::var(RECIPE) else {
        let security = read("docs/security.md");
        let recipe = blocks(&security, "properties").find(|it| it.contains("confluent.cloud")).unwrap();
        let variables =
            [("KAFKA_USER", "billing\r\n"), ("KAFKA_PASSWORD", " se cret \t\n"), ("CA", CERTIFICATE)];
        return check_in_process("a_variable_of_one_line_loses_only_its_line_break", recipe, &variables);
    };

    let builder = ConsumerConfig::builder().group_id("g").properties(recipe);
    let config = builder.property("ssl.ca.pem", "${env:CA}${env:CA}").build().unwrap();

    let Some(SaslConfig::Plain(user)) = config.security.sasl else { panic!("{config:?}") };
    assert_eq!((&*user.username, user.password.expose()), ("billing", " se cret \t"));

    let roots = config.security.tls.unwrap().truststore.unwrap();
    assert_eq!(roots.source, StoreSource::Pem(CERTIFICATE.repeat(2).trim().into()));
}
