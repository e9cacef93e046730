//! The example's own test, which runs its code in a simulation with a real server as the store.

use troupe_cluster::Postgres;

use super::package::cargo_test;

#[test]
#[ignore = "long run: rare set-up"]
fn both_recipes_pass_their_stories_and_a_plain_insert_is_exposed() {
    let mut cargo = cargo_test("simulation");
    let database = Postgres::start();

    let output = cargo.env("DATABASE", database.url()).output().unwrap();
    let results = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);

    assert!(output.status.success(), "{results}\n{errors}");
    assert!(results.contains(" 3 passed; 0 failed; 0 ignored;"), "{results}");

    let schemas = database.query("select nspname from pg_namespace where nspname like 'story%'").unwrap();
    assert_eq!(schemas, "", "each story drops its schema");
}
