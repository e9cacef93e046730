//! Outcomes of commands, and their exit codes.

use std::error::Error;
use std::fmt::{self, Display};
use std::io;
use std::process::ExitCode;

use kafka_troupe::admin::AdminError;

/// The section of `troupe --help` on exit codes.
pub const CODES: &str = "\
Exit codes:
  0  success
  1  a check failed, or the group is missing or in use
  2  invalid arguments or input file
  3  the operation failed: a server is unreachable or returned an error, or data is unreadable";

/// The result of a command that ran to completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Success: exit code 0.
    Yes,
    /// A check failed, or the group is missing or in use: exit code 1.
    No,
}

/// Why a command could not do its work.
#[derive(Debug)]
pub enum Failure {
    /// The group's state prevents the operation: exit code 1.
    No(String),
    /// Exit code 2.
    Usage(String),
    /// Exit code 3.
    Work(String),
    /// The reader closed stdout (`| head`). The program exits silently with 0.
    PipeClosed,
}

/// The result of a command.
pub type Outcome = Result<Answer, Failure>;

impl Failure {
    /// Invalid arguments or input file: exit code 2, as for clap's errors.
    pub fn usage(why: impl Display) -> Self {
        Self::Usage(why.to_string())
    }

    /// A server is unreachable or returned an error, or data is unreadable: exit code 3.
    pub fn work(why: impl Display) -> Self {
        Self::Work(why.to_string())
    }

    /// Classifies any error, as `?` does.
    pub fn of(error: &(dyn Error + 'static)) -> Self {
        if let Some(error) = error.downcast_ref::<io::Error>()
            && error.kind() == io::ErrorKind::BrokenPipe
        {
            return Self::PipeClosed;
        }

        match error.downcast_ref::<AdminError>() {
            Some(AdminError::Name { .. }) => Self::usage(error),
            Some(error) if is_answer(error) => Self::No(error.to_string()),
            _ => Self::work(error),
        }
    }

    /// Changes the message and keeps the exit code.
    pub fn map_message(self, change: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::No(why) => Self::No(change(why)),
            Self::Usage(why) => Self::Usage(change(why)),
            Self::Work(why) => Self::Work(change(why)),
            Self::PipeClosed => Self::PipeClosed,
        }
    }
}

/// Whether the error describes the group's state rather than a failed operation.
pub fn is_answer(error: &AdminError) -> bool {
    matches!(
        error,
        AdminError::Active { .. }
            | AdminError::Changed { .. }
            | AdminError::OfAnotherType { .. }
            | AdminError::OtherCluster { .. }
            | AdminError::NoSuchGroup { .. }
            | AdminError::NothingOfTopic { .. }
            | AdminError::Moved { .. }
            | AdminError::MoveReversed { .. }
    )
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::No(why) | Self::Usage(why) | Self::Work(why) => f.write_str(why),
            Self::PipeClosed => f.write_str("stdout is closed"),
        }
    }
}

impl<E: Error + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::of(&error)
    }
}

/// The outcome of a command that continues after a failure: that failure, or else whether all `is_well`.
pub fn outcome(failure: Option<Failure>, is_well: bool) -> Outcome {
    match failure {
        Some(failure) => Err(failure),
        None if is_well => Ok(Answer::Yes),
        None => Ok(Answer::No),
    }
}

/// Combines the result of printing with the command's outcome. A closed stdout ends a successful command
/// silently, but never hides a failed check or a failure.
pub fn finish(printed: io::Result<()>, outcome: Outcome) -> Outcome {
    let Err(not_printed) = printed.map_err(Failure::from) else { return outcome };

    match (not_printed, outcome) {
        (Failure::PipeClosed, Ok(Answer::Yes)) => Err(Failure::PipeClosed),
        (Failure::PipeClosed, outcome) => outcome,
        (why, Ok(_)) => Err(Failure::work(format!("could not write all results: {why}"))),
        (why, Err(failure)) => {
            say!("could not write all results: {why}");
            Err(failure)
        }
    }
}

/// Reports a failure on stderr, and returns the exit code.
pub fn code(outcome: Outcome) -> ExitCode {
    match outcome {
        Ok(Answer::Yes) | Err(Failure::PipeClosed) => ExitCode::SUCCESS,
        Ok(Answer::No) => ExitCode::from(1),
        Err(failure) => {
            say!("troupe: {failure}");
            ExitCode::from(match failure {
                Failure::No(_) => 1,
                Failure::Usage(_) => 2,
                Failure::Work(_) | Failure::PipeClosed => 3,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_about_the_state_of_a_group_exit_with_1() {
        let group = || "g".to_owned();
        let key = kafka_troupe::TopicPartition::new("t", 0);
        for (error, expected) in [
            (AdminError::Active { group: group(), members: Vec::new() }, 1),
            (AdminError::Changed { group: group(), key }, 1),
            (AdminError::OfAnotherType { group: group(), group_type: "share".to_owned() }, 1),
            (AdminError::NoSuchGroup { group: group() }, 1),
            (AdminError::NothingOfTopic { group: group(), topic: "t".to_owned() }, 1),
            (AdminError::Name { what: "group", name: group() }, 2),
            (AdminError::Used { group: group(), path: "/consumers/g".to_owned() }, 3),
            (AdminError::Unreachable { why: "so".to_owned() }, 3),
        ] {
            let failure = Failure::from(error).map_message(|why| format!("as above: {why}"));
            let said = format!("{failure:?}");
            assert!(said.contains("as above"), "{said}");
            assert_eq!(code(Err(failure)), ExitCode::from(expected), "{said}");
        }
    }

    #[test]
    fn each_outcome_has_its_exit_code_which_a_closed_stdout_keeps_and_a_full_disk_does_not() {
        let closed = || Err(io::Error::from(io::ErrorKind::BrokenPipe));
        let full = || Err(io::Error::from(io::ErrorKind::StorageFull));
        for (printed, outcome, expected) in [
            (Ok(()), Ok(Answer::Yes), 0),
            (Ok(()), Ok(Answer::No), 1),
            (Ok(()), closed().map(|()| Answer::Yes).map_err(Failure::from), 0),
            (Ok(()), Err(io::Error::from(io::ErrorKind::PermissionDenied).into()), 3),
            (closed(), Ok(Answer::Yes), 0),
            (closed(), Ok(Answer::No), 1),
            (closed(), Err(Failure::usage("so")), 2),
            (closed(), Err(Failure::work("so")), 3),
            (full(), Ok(Answer::Yes), 3),
            (full(), Ok(Answer::No), 3),
            (full(), Err(Failure::work("so")), 3),
        ] {
            let said = format!("{printed:?} {outcome:?}");
            assert_eq!(code(finish(printed, outcome)), ExitCode::from(expected), "{said}");
        }
        let said = finish(closed(), Err(Failure::work("half set"))).unwrap_err();
        assert_eq!(said.to_string(), "half set");
    }
}
