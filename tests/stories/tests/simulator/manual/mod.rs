//! The testing page and the tutorial show real failures, and their fixes work.

use std::panic::catch_unwind;

use kafka_troupe::testkit::Simulation;

// These keep the layout of the pages.
#[rustfmt::skip]
mod testing;
#[rustfmt::skip]
mod testing_fixed;
#[rustfmt::skip]
#[expect(clippy::redundant_closure_for_method_calls, reason = "the tutorial spares an import")]
mod tutorial;
#[rustfmt::skip]
mod tutorial_fixed;

const TESTING_PAGE: &str = include_str!("../../../../../docs/testing.md");
const TUTORIAL: &str = include_str!("../../../../../docs/tutorial.md");

/// What a fixed test returns here, so that the default run and the long run can each choose its stories.
type Fixed = Simulation;

/// The code block of a page that contains `text`, without its fences.
fn block<'a>(page: &'a str, text: &str) -> &'a str {
    let mut blocks = page.split("```").skip(1).step_by(2);
    let block = blocks.find(|block| block.contains(text)).expect(text);

    block.split_once('\n').unwrap().1
}

/// The lines of code, without indentation. A page's tests are public functions here.
fn lines(code: &str) -> Vec<&str> {
    let lines = code.lines().map(|line| line.trim().trim_start_matches("pub "));
    lines.filter(|line| !line.is_empty() && *line != "#[test]" && !line.starts_with("//!")).collect()
}

/// Asserts that exactly the lines of `diff` differ between two programs.
#[track_caller]
fn assert_diff(wrong: &str, fixed: &str, diff: &str) {
    // On its page, the fixed test checks its simulation itself.
    let fixed = fixed.replace(" -> super::Fixed {", " {") + ".check();";
    let fixed = fixed.as_str();

    let marked = |mark| Vec::from_iter(diff.lines().filter_map(|line| line.strip_prefix(mark)));
    let only_in =
        |code, other| Vec::from_iter(lines(code).into_iter().filter(|line| !lines(other).contains(line)));

    assert_eq!(only_in(wrong, fixed), marked('-'));
    assert_eq!(only_in(fixed, wrong), marked('+'));
}

/// Asserts that a test fails as a page says, apart from the times and the name of its file.
#[track_caller]
fn assert_fails_as_shown(test: fn(), shown: &str) {
    let panic = catch_unwind(test).expect_err("the test must fail");
    let printed = panic.downcast_ref::<String>().unwrap();

    assert_eq!(sentences(printed), sentences(shown), "it prints:\n{printed}");
}

/// Asserts that a fixed program passes the story that fails on its page, and a few others.
#[track_caller]
fn assert_fix_works(fixed: Fixed, page: &str) {
    let (_, rest) = block(page, "It is shrunk").split_once(".replay(\"").unwrap();
    let (line, _) = rest.split_once('"').unwrap();

    fixed.replay(line);
    fixed.stories(10).check();
}

fn sentences(failure: &str) -> Vec<&str> {
    let lines = lines(failure).into_iter().filter(|line| !line.starts_with("The test fails at"));
    lines.map(|line| line.split_once(" s  ").map_or(line, |(_, sentence)| sentence)).collect()
}

#[test]
fn the_testing_page_shows_a_real_failure_and_its_fix() {
    let wrong = include_str!("testing.rs");
    assert_eq!(lines(wrong), lines(block(TESTING_PAGE, "fn each_payment_is_booked_once")));
    assert_fails_as_shown(testing::each_payment_is_booked_once, block(TESTING_PAGE, "It is shrunk"));

    assert_diff(wrong, include_str!("testing_fixed.rs"), block(TESTING_PAGE, "\n+let"));
    assert_fix_works(testing_fixed::each_payment_is_booked_once(), TESTING_PAGE);
}

#[test]
fn the_tutorial_shows_a_real_failure() {
    let wrong = include_str!("tutorial.rs");
    let steps =
        [block(TUTORIAL, "async fn book"), block(TUTORIAL, "fn each_invoice_is_booked_once")].concat();
    assert_eq!(lines(wrong), lines(&steps));

    tutorial::an_outage_delays_a_confirmation_and_only_the_invalid_invoice_is_a_dead_letter();
    assert_fails_as_shown(tutorial::each_invoice_is_booked_once, block(TUTORIAL, "It is shrunk"));
}

#[test]
fn the_last_program_of_the_tutorial_passes_its_tests() {
    let program = block(TUTORIAL, "billing(builder, book).spawn()");
    let (_main, below_main) = program.split_once("\n}\n").unwrap();

    // Here the simulation is returned instead of checked, and the module of the tests needs no attribute.
    let expected = below_main
        .replace("booked_once() {", "booked_once() -> Simulation {")
        .replace(".check();", "")
        .replace("#[cfg(test)]", "");
    assert_eq!(lines(include_str!("tutorial_fixed.rs")), lines(&expected));

    tutorial_fixed::tests::a_hung_ledger_delays_a_confirmation_and_only_the_invalid_invoice_is_a_dead_letter(
    );
    assert_fix_works(tutorial_fixed::tests::each_invoice_is_booked_once(), TUTORIAL);
}

#[test]
#[ignore = "long run: more seeds"]
fn both_fixes_pass_all_their_stories() {
    testing_fixed::each_payment_is_booked_once().check();
    tutorial_fixed::tests::each_invoice_is_booked_once().check();
}
