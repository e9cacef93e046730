//! Rewrites the command lines of Kafka's tools before clap parses them, where clap's aliases are not enough.
//!
//! | Typed | Rewritten |
//! |---|---|
//! | a link `kafka-console-consumer.sh` to `troupe`, or `troupe bin/kafka-console-consumer.sh ...` | `troupe consume ...` |
//! | `troupe kafka-run-class.sh kafka.tools.GetOffsetShell ...` | `troupe offsets get ...` |
//! | `troupe groups --zookeeper z --list` | `troupe groups list --zookeeper z` |
//! | `-topic t`, which Kafka's parser accepts | `--topic t` |
//! | `--time -1` | `--time=-1` |
//! | `... kafka.tools.UpdateOffsetsInZK earliest consumer.properties t` | `troupe groups reset --to-earliest --topic t ...` |
//! | `--new-consumer` and other obsolete flags | Removed, with a note |
//!
//! Unknown flags are left for clap to report. Unsupported options of Kafka's tools are refused with an
//! alternative.

mod table;
#[cfg(test)]
mod tests;
mod update_offsets;
mod words;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use crate::exit::Failure;
use crate::output::old::{OldFormat, Release};
use table::{
    DELETE_OFFSETS_FLAGS, FlagDefault, GROUP_ACTIONS, IGNORED, Ignored, OldTool, REFUSED, TOOLS,
    UPDATE_OFFSETS,
};
use words::{Flag, command_index, flag_names, flag_values, has_flag, text};

/// The script that runs one of Kafka's tools by its class name.
const RUN_CLASS: &str = "kafka-run-class";

/// A rewritten command line.
#[derive(Debug, PartialEq, Eq)]
pub struct Rewritten {
    /// The arguments, starting with the program's name.
    pub line: Vec<OsString>,
    /// A note for each ignored flag.
    pub notes: Vec<String>,
    /// The output format that the name of an old tool selects.
    pub format: Option<OldFormat>,
    /// Whether the command line has the name of one of Kafka's scripts or classes.
    pub is_kafka_script: bool,
}

/// Rewrites a command line for the commands of `cli`. An unsupported option is a usage error.
pub fn rewrite(given: &[OsString], cli: &clap::Command) -> Result<Rewritten, Failure> {
    let (tool, arguments) = selected_tool(given);
    let mut words = spelled_for_clap(arguments);

    let mut format = None;
    if let Some(tool) = tool {
        if let Some(of_tool) = tool.format {
            format = output_format(of_tool, &words);
        }
        if let Some(flag) = format.and_then(flag_of_format) {
            words.retain(|word| word != flag);
        }

        words = as_command(tool, words)?;
    }

    move_action_first(&mut words)?;
    refuse_unsupported(&words)?;
    let notes = drop_ignored(&mut words, cli);

    words.insert(0, "troupe".into());
    Ok(Rewritten { line: words, notes, format, is_kafka_script: tool.is_some() })
}

/// The Kafka tool selected by the program's name or the first argument (after an optional
/// `kafka-run-class.sh`), and the remaining arguments.
fn selected_tool(given: &[OsString]) -> (Option<&'static OldTool>, &[OsString]) {
    let Some((program, arguments)) = given.split_first() else { return (None, given) };
    if let Some(tool) = tool_named(program) {
        return (Some(tool), arguments);
    }

    let after_run_class = match arguments {
        [first, rest @ ..] if program_name(first) == RUN_CLASS => rest,
        _ => arguments,
    };
    if let [first, rest @ ..] = after_run_class
        && let Some(tool) = tool_named(first)
    {
        return (Some(tool), rest);
    }

    (None, arguments)
}

/// The tool that has this script or class.
fn tool_named(word: &OsStr) -> Option<&'static OldTool> {
    let name = program_name(word);
    TOOLS.iter().find(|tool| tool.script == Some(name) || tool.classes.contains(&name))
}

/// The file name without `.sh`, `.bat` or `.exe`.
fn program_name(word: &OsStr) -> &str {
    let name = Path::new(word).file_name().and_then(OsStr::to_str).unwrap_or("");
    let Some((stem, extension)) = name.rsplit_once('.') else { return name };

    // Windows appends extensions in upper case when it searches the PATH.
    let is_executable = ["sh", "bat", "exe"].iter().any(|known| known.eq_ignore_ascii_case(extension));
    if is_executable { stem } else { name }
}

/// Rewrites `-topic` to `--topic`, and `--time -1` to `--time=-1`. Kafka's parser (jopt-simple) accepts long
/// flags with one dash, and negative numbers as values.
fn spelled_for_clap(words: &[OsString]) -> Vec<OsString> {
    let mut spelled: Vec<OsString> = Vec::new();

    for word in words {
        let Some(after_dash) = text(word).strip_prefix('-') else {
            spelled.push(word.clone());
            continue;
        };

        let is_long_flag =
            after_dash.len() > 1 && after_dash.starts_with(|first: char| first.is_ascii_alphabetic());
        let is_negative_number = after_dash.parse::<u64>().is_ok();

        if is_long_flag {
            spelled.push(format!("--{after_dash}").into());
        } else if is_negative_number
            && let Some(previous) = spelled.last_mut()
            && Flag::parse(previous).is_some_and(|flag| flag.value.is_none())
        {
            previous.push(format!("={}", text(word)));
        } else {
            spelled.push(word.clone());
        }
    }

    spelled
}

/// Adapts a tool's format to the command line. Returns `None` if the command line has `--output`, or asks
/// for a view that the tool never had.
fn output_format(format: OldFormat, words: &[OsString]) -> Option<OldFormat> {
    let has = |flag: &str| has_flag(words, flag);

    // Clap also accepts an abbreviation of `--output`, such as `--out`.
    if flag_names(words).any(|name| "output".starts_with(name)) {
        return None;
    }

    match format {
        OldFormat::Groups { .. } if !GROUP_ACTIONS.iter().any(|(action, _)| has(action)) => None,
        OldFormat::Groups { release, .. } => {
            // Release 1.1.1 refuses these command lines, and its tables would not show a row's group.
            let has_several_groups = flag_values(words, "group").len() > 1;
            let needs_newer = has("all-groups") || (has_several_groups && !has("delete"));

            let release = if needs_newer { Release::V3 } else { release };
            Some(OldFormat::Groups { release, verbose: has("verbose") })
        }
        OldFormat::OffsetChecker { .. } if has("members") || has("state") => None,
        OldFormat::OffsetChecker { .. } => Some(OldFormat::OffsetChecker { broker_info: has("broker-info") }),
        OldFormat::Import if has("dry-run") => None,
        OldFormat::UpdateOffsets if flag_names(words).next().is_some() => None,
        _ => Some(format),
    }
}

/// The flag whose only effect is on this format. It is removed once the format has recorded it.
fn flag_of_format(format: OldFormat) -> Option<&'static str> {
    match format {
        OldFormat::Groups { .. } => Some("--verbose"),
        OldFormat::OffsetChecker { .. } => Some("--broker-info"),
        _ => None,
    }
}

/// Turns a tool's arguments into the command that replaces the tool, with the tool's defaults.
fn as_command(tool: &OldTool, mut words: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    if tool.classes.contains(&UPDATE_OFFSETS) {
        words = update_offsets::reset_flags(words)?;
    }
    for default in tool.defaults {
        add_default(default, &mut words);
    }

    words.splice(0..0, tool.command.iter().map(OsString::from));
    Ok(words)
}

/// Appends a flag with its default value, unless the given flags rule that out.
fn add_default(default: &FlagDefault, words: &mut Vec<OsString>) {
    let is_suppressed = default.flags.iter().any(|flag| has_flag(words, flag));
    let is_relevant = default.only_with.is_none_or(|flag| has_flag(words, flag));

    if is_relevant && !is_suppressed {
        words.push(format!("--{}={}", default.flags[0], default.value).into());
    }
}

/// Rewrites `groups ... --list ...` to `groups list ...`.
fn move_action_first(words: &mut Vec<OsString>) -> Result<(), Failure> {
    let Some(groups_at) = command_index(words) else { return Ok(()) };

    let has_subcommand = words.get(groups_at + 1).is_some_and(|next| !text(next).starts_with('-'));
    if words[groups_at] != "groups" || has_subcommand {
        return Ok(());
    }

    let found = words.iter().enumerate().find_map(|(index, word)| Some((index, group_action(word)?)));
    let Some((action_at, (action, subcommand))) = found else { return Ok(()) };

    // Without `--topic` the whole group would be deleted, and without `--group` the topic of every group.
    if action == "delete-offsets" {
        require_flags(words, action, DELETE_OFFSETS_FLAGS)?;
    }

    words.remove(action_at);
    words.insert(groups_at + 1, subcommand.into());
    Ok(())
}

/// The entry of [`GROUP_ACTIONS`] for a word such as `--list`.
fn group_action(word: &OsStr) -> Option<(&'static str, &'static str)> {
    let flag = Flag::parse(word).filter(|flag| flag.value.is_none())?;
    GROUP_ACTIONS.iter().copied().find(|(action, _)| *action == flag.name)
}

/// Requires a value for each of the flags, as Kafka's tool does.
fn require_flags(words: &[OsString], action: &str, flags: &[&str]) -> Result<(), Failure> {
    let has_value = |flag| flag_values(words, flag).iter().any(|value| !value.is_empty());

    match flags.iter().find(|flag| !has_value(flag)) {
        Some(missing) => Err(Failure::usage(format!(
            "--{action} requires --{missing}: it deletes a group's offsets for one topic; use --delete for a \
             whole group"
        ))),
        None => Ok(()),
    }
}

/// Fails if the command line has an option of [`REFUSED`].
fn refuse_unsupported(words: &[OsString]) -> Result<(), Failure> {
    let Some(command_at) = command_index(words) else { return Ok(()) };

    // Each command with a refusal has two words, such as `groups delete`.
    let Some((command, flags)) = words[command_at..].split_at_checked(2) else { return Ok(()) };

    for refusal in REFUSED {
        let is_given = command == refusal.command && has_flag(flags, refusal.flag);
        if is_given && (refusal.applies)(&flag_values(flags, refusal.flag)) {
            return Err(Failure::usage(format!("{}: {}", refusal.command.join(" "), refusal.why)));
        }
    }

    Ok(())
}

/// Removes the obsolete flags that the command does not define, and returns a note for each.
fn drop_ignored(words: &mut Vec<OsString>, cli: &clap::Command) -> Vec<String> {
    let Some(command) = selected_command(words, cli) else { return Vec::new() };

    let mut notes = Vec::new();
    let mut given = std::mem::take(words).into_iter();

    while let Some(word) = given.next() {
        if let Some(flag) = Flag::parse(&word)
            && let Some(ignored) = ignored_by(command, flag.name)
        {
            let value_follows = ignored.takes_value && flag.value.is_none();
            if value_follows {
                given.next();
            }
            notes.push(format!("--{} is ignored: {}", ignored.flag, ignored.why));
        } else {
            words.push(word);
        }
    }

    notes
}

/// The innermost subcommand of `cli` that the words name.
fn selected_command<'a>(words: &[OsString], cli: &'a clap::Command) -> Option<&'a clap::Command> {
    let command_at = command_index(words)?;
    let command = cli.find_subcommand(&words[command_at])?;

    let subcommand = words.get(command_at + 1).and_then(|word| command.find_subcommand(word));
    Some(subcommand.unwrap_or(command))
}

/// The entry of [`IGNORED`] for a flag, unless the command defines that flag.
fn ignored_by(command: &clap::Command, flag: &str) -> Option<&'static Ignored> {
    IGNORED.iter().find(|ignored| ignored.flag == flag && !defines(command, flag))
}

/// Whether the command has the flag, or one that it abbreviates, such as `--timeout` for `--timeout-ms`.
fn defines(command: &clap::Command, flag: &str) -> bool {
    command.get_arguments().any(|argument| {
        argument.get_long().is_some_and(|long| long.starts_with(flag))
            || argument.get_all_aliases().is_some_and(|aliases| aliases.contains(&flag))
    })
}
