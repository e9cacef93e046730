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
//! Unknown flags are left for clap to report. Unsupported options of Kafka's tools are refused with an alternative.

mod table;
#[cfg(test)]
mod tests;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use kafka_troupe::proto::config;

use crate::exit::Failure;
use crate::input_file;
use crate::output::old::{OldFormat, Release};
use crate::servers::consumer_config;
use table::{
    DELETE_OFFSETS_FLAGS, GROUP_ACTIONS, IGNORED, Ignored, Implied, OldTool, REFUSED, TOOLS, UPDATE_OFFSETS,
};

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
}

/// Rewrites a command line for the commands of `cli`. An unsupported option is a usage error.
pub fn rewrite(given: &[OsString], cli: &clap::Command) -> Result<Rewritten, Failure> {
    let (program, words) = given.split_first().map_or((OsStr::new(""), given), |(first, rest)| (first, rest));
    let (tool, words) = selected(program, words);
    let mut words = spelled_for_clap(words);
    let format = tool.and_then(|tool| output_format(tool.format?, &mut words));
    if let Some(tool) = tool {
        if tool.classes.contains(&UPDATE_OFFSETS) {
            words = reset_as_in_file(words)?;
        }
        tool.defaults.iter().for_each(|implied| imply(implied, &mut words));
        words.splice(0..0, tool.command.iter().map(OsString::from));
    }
    action_first(&mut words)?;
    refuse(&words)?;
    let notes = drop_ignored(&mut words, cli);
    words.insert(0, "troupe".into());
    Ok(Rewritten { line: words, notes, format })
}

/// Adapts a tool's format to the command line, and removes the flags that affect only that format. `None` if the
/// command line has `--output`, or asks for a view that the tool never had.
fn output_format(format: OldFormat, words: &mut Vec<OsString>) -> Option<OldFormat> {
    let names = || words.iter().filter_map(|word| Some(flag(word)?.0));
    let has = |wanted: &str| names().any(|name| name == wanted);
    // clap accepts abbreviated flags
    if names().any(|name| "output".starts_with(name)) {
        return None;
    }
    let (format, consumed) = match format {
        OldFormat::Groups { .. } if !GROUP_ACTIONS.iter().any(|(action, _)| has(action)) => return None,
        OldFormat::Groups { release, .. } => {
            // 1.1.1 refuses these command lines, and its tables would not show which group a row belongs to
            let is_newer = has("all-groups") || !has("delete") && values(words, "group").len() > 1;
            let release = if is_newer { Release::V3 } else { release };
            (OldFormat::Groups { release, verbose: has("verbose") }, "--verbose")
        }
        OldFormat::OffsetChecker { .. } if has("members") || has("state") => return None,
        OldFormat::OffsetChecker { .. } => {
            (OldFormat::OffsetChecker { broker_info: has("broker-info") }, "--broker-info")
        }
        OldFormat::Import if has("dry-run") => return None,
        OldFormat::UpdateOffsets if names().next().is_some() => return None,
        _ => return Some(format),
    };
    words.retain(|word| word != consumed);
    Some(format)
}

/// The Kafka tool selected by the program's name or the first argument (after an optional `kafka-run-class.sh`), and
/// the remaining arguments.
fn selected<'a>(program: &OsStr, words: &'a [OsString]) -> (Option<&'static OldTool>, &'a [OsString]) {
    if let Some(tool) = tool(program) {
        return (Some(tool), words);
    }
    let rest = match words {
        [first, rest @ ..] if name(first) == RUN_CLASS => rest,
        _ => words,
    };
    match rest {
        [first, rest @ ..] if tool(first).is_some() => (tool(first), rest),
        _ => (None, words),
    }
}

fn tool(word: &OsStr) -> Option<&'static OldTool> {
    let name = name(word);
    TOOLS.iter().find(|tool| tool.script == Some(name) || tool.classes.contains(&name))
}

/// The file name without `.sh`, `.bat` or `.exe`.
fn name(word: &OsStr) -> &str {
    let name = Path::new(word).file_name().and_then(OsStr::to_str).unwrap_or("");
    match name.rsplit_once('.') {
        // Windows appends extensions in upper case when it searches the PATH
        Some((stem, extension))
            if ["sh", "bat", "exe"].iter().any(|it| it.eq_ignore_ascii_case(extension)) =>
        {
            stem
        }
        _ => name,
    }
}

/// Kafka's parser (jopt-simple) accepts long flags with one dash, and negative numbers as values.
fn spelled_for_clap(words: &[OsString]) -> Vec<OsString> {
    let mut spelled: Vec<OsString> = Vec::new();
    for word in words {
        let text = text(word);
        let single_dash = text
            .strip_prefix('-')
            .filter(|rest| rest.len() > 1 && rest.starts_with(|first: char| first.is_ascii_alphabetic()));
        let negative = text.strip_prefix('-').is_some_and(|rest| rest.parse::<u64>().is_ok());
        match (
            spelled.last_mut().filter(|last| flag(last).is_some_and(|(_, value)| value.is_none())),
            single_dash,
        ) {
            (_, Some(rest)) => spelled.push(format!("--{rest}").into()),
            (Some(last), None) if negative => last.push(format!("={text}")),
            _ => spelled.push(word.clone()),
        }
    }
    spelled
}

/// Translates `earliest|latest consumer.properties topic`, taking ZooKeeper and the group from the file. Other
/// arguments are left to clap.
fn reset_as_in_file(words: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    let [to, file, topic] = &words[..] else { return Ok(words) };
    let file = Path::new(file);
    let properties = input_file::properties(file)?;
    // a reset does not use the consumer's own settings, but needs the security settings and resolved references
    let mut others = properties.clone();
    others.retain(|(key, value)| {
        value.contains("${") && ["zookeeper.connect", "group.id"].contains(&key.as_str())
            || config::properties().all(|known| known.key != key)
    });
    let config = consumer_config(&others, true)
        .map_err(|why| Failure::usage(format!("{}: {why}", file.display())))?
        .config;
    let mut reset =
        vec![format!("--to-{}", text(to)).into(), "--topic".into(), topic.clone(), "--execute".into()];
    for (key, flag, resolved) in [
        ("zookeeper.connect", "zookeeper", config.zookeeper_connect.to_string()),
        ("group.id", "group", config.group_id),
    ] {
        let (_, value) = properties
            .iter()
            .find(|(found, _)| found == key)
            .ok_or_else(|| Failure::usage(format!("{}: {key} is missing", file.display())))?;
        reset
            .push(format!("--{flag}={}", if value.contains("${") { &resolved } else { value.trim() }).into());
    }
    if config.security != config::SecurityConfig::default() {
        // a pipe cannot be read again
        if !file.is_file() {
            return Err(Failure::usage(format!(
                "{}: security settings must be in a regular file",
                file.display()
            )));
        }
        reset.extend(["--command-config".into(), file.into()]);
    }
    Ok(reset)
}

fn imply(implied: &Implied, words: &mut Vec<OsString>) {
    let given =
        |wanted: &[&str]| words.iter().any(|word| flag(word).is_some_and(|(name, _)| wanted.contains(&name)));
    if !given(implied.flags) && implied.beside.is_none_or(|beside| given(&[beside])) {
        words.push(format!("--{}={}", implied.flags[0], implied.value).into());
    }
}

/// Rewrites `groups ... --list ...` to `groups list ...`.
fn action_first(words: &mut Vec<OsString>) -> Result<(), Failure> {
    let Some(at) = command_at(words).filter(|at| words[*at] == "groups") else { return Ok(()) };
    if words.get(at + 1).is_some_and(|next| !text(next).starts_with('-')) {
        return Ok(());
    }
    let action = |word: &OsString| {
        let (name, _) = flag(word).filter(|(_, value)| value.is_none())?;
        GROUP_ACTIONS.iter().find(|(flag, _)| *flag == name)
    };
    if let Some((found, (action, command))) =
        words.iter().enumerate().find_map(|(at, word)| Some((at, action(word)?)))
    {
        if *action == "delete-offsets" {
            requires(words, action, DELETE_OFFSETS_FLAGS)?;
        }
        words.remove(found);
        words.insert(at + 1, (*command).into());
    }
    Ok(())
}

/// Requires the flags, as Kafka's tool does. Otherwise the whole group, or the topic of every group, would be deleted.
fn requires(words: &[OsString], action: &str, flags: &[&str]) -> Result<(), Failure> {
    match flags.iter().find(|flag| values(words, flag).iter().all(|value| value.is_empty())) {
        Some(missing) => Err(Failure::usage(format!(
            "--{action} requires --{missing}: it deletes a group's offsets for one topic; use --delete for a whole group"
        ))),
        None => Ok(()),
    }
}

fn refuse(words: &[OsString]) -> Result<(), Failure> {
    let Some(at) = command_at(words) else { return Ok(()) };
    let (command, flags) = words[at..].split_at(words[at..].len().min(2));
    let refused = REFUSED.iter().filter(|refusal| command == refusal.command).find(|refusal| {
        let is_given = flags.iter().any(|word| flag(word).is_some_and(|(name, _)| name == refusal.flag));
        is_given && (refusal.is)(&values(flags, refusal.flag))
    });
    match refused {
        Some(refusal) => Err(Failure::usage(format!("{}: {}", refusal.command.join(" "), refusal.why))),
        None => Ok(()),
    }
}

/// The values of a flag, given as `--flag value` or `--flag=value`.
fn values<'a>(words: &'a [OsString], wanted: &str) -> Vec<&'a str> {
    let value = |at: usize| match flag(&words[at])? {
        (name, value) if name == wanted => {
            value.or_else(|| words.get(at + 1).map(|next| text(next)).filter(|next| !next.starts_with("--")))
        }
        _ => None,
    };
    (0..words.len()).filter_map(value).collect()
}

/// Removes the obsolete flags that the command does not define, and returns a note for each.
fn drop_ignored(words: &mut Vec<OsString>, cli: &clap::Command) -> Vec<String> {
    let Some(command) = command(words, cli) else { return Vec::new() };
    let ignored = |word: &OsString| -> Option<(&'static Ignored, bool)> {
        let (name, value) = flag(word)?;
        let ignored = IGNORED.iter().find(|ignored| ignored.flag == name && !means(command, name))?;
        Some((ignored, ignored.value && value.is_none()))
    };
    let (mut kept, mut notes) = (Vec::new(), Vec::new());
    let mut rest = std::mem::take(words).into_iter();
    while let Some(word) = rest.next() {
        match ignored(&word) {
            None => kept.push(word),
            Some((ignored, value_follows)) => {
                if value_follows {
                    rest.next();
                }
                notes.push(format!("--{} is ignored: {}", ignored.flag, ignored.why));
            }
        }
    }
    *words = kept;
    notes
}

/// The index of the subcommand: the first word that is neither a flag nor the value of `--output`.
fn command_at(words: &[OsString]) -> Option<usize> {
    let is_value = |at: usize| at > 0 && words[at - 1] == "--output";
    (0..words.len()).find(|at| !text(&words[*at]).starts_with('-') && !is_value(*at))
}

fn command<'a>(words: &[OsString], cli: &'a clap::Command) -> Option<&'a clap::Command> {
    let at = command_at(words)?;
    let command = cli.find_subcommand(&words[at])?;
    Some(words.get(at + 1).and_then(|word| command.find_subcommand(word)).unwrap_or(command))
}

/// Whether the command has the flag, or one that it abbreviates, such as `--timeout` for `--timeout-ms`.
fn means(command: &clap::Command, flag: &str) -> bool {
    command.get_arguments().any(|argument| {
        argument.get_long().is_some_and(|long| long.starts_with(flag))
            || argument.get_all_aliases().is_some_and(|aliases| aliases.contains(&flag))
    })
}

/// Parses `--name` or `--name=value`.
fn flag(word: &OsStr) -> Option<(&str, Option<&str>)> {
    let flag = text(word).strip_prefix("--").filter(|flag| !flag.is_empty())?;
    Some(flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value))))
}

/// A word that is not UTF-8 becomes empty, so it matches no flag.
fn text(word: &OsStr) -> &str {
    word.to_str().unwrap_or("")
}
