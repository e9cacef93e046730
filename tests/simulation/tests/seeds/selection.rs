//! How the arguments of `cargo sim` select seeds.

use std::process::{Command, Output};

use troupe_simulation::{ALL_CHOICES, COMBINATION_SEEDS, STORE_SEEDS, command_for, run};

/// The families, in the order of their ranges of absolute seeds.
const FAMILIES: [&str; 16] = [
    "zookeeper",
    "brokers",
    "zookeeper-changes",
    "brokers-changes",
    "zookeeper-services",
    "brokers-services",
    "zookeeper-services-changes",
    "brokers-services-changes",
    "zookeeper-pipelines",
    "brokers-pipelines",
    "zookeeper-pipelines-changes",
    "brokers-pipelines-changes",
    "combinations",
    "share",
    "stores",
    "ends",
];

fn sim(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
    command.args(arguments.split_whitespace());
    command
}

#[track_caller]
fn lines_of(command: &mut Command) -> Vec<String> {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");

    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[track_caller]
fn selected_by(arguments: &str) -> Vec<String> {
    lines_of(sim(arguments).arg("--list"))
}

#[test]
fn a_name_selects_the_same_seeds_as_its_range() {
    for (range, family) in (0_u64..).zip(FAMILIES) {
        let seed = range * 10_000_000_000 + 7;
        let expected = [format!("{family} 7"), format!("{family} 8")];

        assert_eq!(selected_by(&format!("{family} --from 7 --seeds 2")), expected);
        assert_eq!(selected_by(&format!("--from {seed} --seeds 2")), expected);
        assert_eq!(command_for(seed), format!("cargo sim {family} --from 7"));
    }
}

#[test]
fn a_name_selects_fresh_seeds_with_all_choices() {
    for argument in ["brokers", "combinations", "share", "stores"] {
        let seeds = selected_by(argument);
        assert_eq!(seeds.len(), 20);

        for seed in seeds {
            let (family, number) = seed.split_once(' ').unwrap();
            assert_eq!(family, argument);
            assert!(number.parse::<u64>().unwrap() >= ALL_CHOICES, "{seed}");
        }
    }
}

#[test]
fn fresh_seeds_rotate_through_all_families() {
    let seeds = selected_by("--seeds 16");

    for family in FAMILIES {
        assert!(seeds.iter().any(|seed| seed.starts_with(&format!("{family} "))), "no {family} in {seeds:?}");
    }
}

#[test]
fn a_required_choice_leaves_out_the_other_combinations() {
    assert_eq!(selected_by("combinations --from 2461 --seeds 1 --with Deferral"), ["combinations 2461"]);

    let output = sim("combinations --from 2461 --seeds 1 --with Deferral --with Pull").output().unwrap();
    assert!(!output.status.success());
    assert!(output.stdout.starts_with(b"no seed was run"), "{output:?}");
}

#[test]
fn contradicting_arguments_are_refused() {
    let cases = [
        ("combinations --from 120000000033", "combinations has no seed 120000000033"),
        ("share --from 10000000000", "share has no seed 10000000000"),
        ("share --with Kills", "only combinations have choices"),
        ("sharing", "invalid value"),
    ];

    for (arguments, reason) in cases {
        let Output { status, stdout, stderr } = sim(arguments).output().unwrap();
        let error = String::from_utf8(stderr).unwrap();

        assert!(!status.success() && stdout.is_empty(), "{arguments}");
        assert!(error.contains(reason), "{arguments}: {error}");
    }
}

#[test]
fn a_printed_command_repeats_its_run() {
    for seed in [COMBINATION_SEEDS + 33, STORE_SEEDS + 2] {
        let report = run(seed);
        let command = command_for(seed);
        let arguments = command.strip_prefix("cargo sim").unwrap();

        assert_eq!(lines_of(sim(arguments).args(["--seeds", "1"])), [report.to_string()]);
        assert_eq!(lines_of(sim(arguments).args(["--story", &report.story])), [report.to_string()]);
    }
}
