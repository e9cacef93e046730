//! Lagging followers, which serve reads from an older state of the tree.
//!
//! A view never goes backwards, and each of the session's own writes brings it up to date. A watch fires when the
//! follower learns of the change. A follower without a leader executes no writes or heartbeats, but keeps serving
//! reads, even for an expired session.

use std::collections::BTreeSet;

use super::state::{Note, Path, State, Tree};
use crate::group::{Effect, Input, Reason};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct View {
    tree: Tree,
    /// The paths that the leader has changed since.
    changed: BTreeSet<Path>,
    /// The watch events to send on catching up.
    held: Vec<Note>,
}

pub fn is_read(call: &Effect) -> bool {
    matches!(call, Effect::ReadGroup { .. } | Effect::ReadOwner { .. } | Effect::Start { .. })
}

fn note(path: Path) -> Note {
    match path {
        Path::Ids => Note::Input(Input::Trigger(Reason::ConsumersChanged)),
        Path::Topics => Note::Input(Input::Trigger(Reason::PartitionsChanged)),
        Path::Owner(tp) => Note::OwnerChanged(tp),
    }
}

impl State {
    pub fn fall_behind(&mut self, name: usize) {
        let tree = self.server.tree.clone();
        let view = View { tree, changed: BTreeSet::new(), held: Vec::new() };
        self.processes[name].view = Some(Box::new(view));
    }

    /// Updates the follower's view to the leader's current state. The follower keeps lagging afterwards.
    pub fn see(&mut self, name: usize) {
        let process = &mut *self.processes[name];
        if let Some(view) = &mut process.view {
            view.tree.clone_from(&self.server.tree);
            view.changed.clear();
            process.inbox.extend(view.held.drain(..));
        }
    }

    pub fn catch_up(&mut self, name: usize) {
        self.see(name);
        self.processes[name].view = None;
    }

    /// The tree as this process reads it.
    pub fn look(&self, name: usize) -> &Tree {
        self.processes[name].view.as_ref().map_or(&self.server.tree, |view| &view.tree)
    }

    pub fn watch(&mut self, name: usize, path: Path) {
        match &mut self.processes[name].view {
            Some(view) if view.changed.contains(&path) => {
                let note = note(path);
                if !view.held.contains(&note) {
                    view.held.push(note);
                }
            }
            _ => {
                self.server.watches.insert((name, path));
            }
        }
    }

    pub fn fire(&mut self, path: &Path) {
        for (name, process) in self.processes.iter_mut().enumerate() {
            let watches = self.server.watches.remove(&(name, path.clone()));
            // leaves an unaffected process shared
            if !watches && process.view.is_none() && process.scala.is_none() {
                continue;
            }
            let process = &mut **process;
            if let Some(view) = &mut process.view {
                view.changed.insert(path.clone());
            }
            if let Some(scala) = process.scala.as_mut().filter(|_| process.alive) {
                scala.notify(path);
            }
            if !watches {
                continue;
            }
            match &mut process.view {
                Some(view) => view.held.push(note(path.clone())),
                None => process.inbox.push_back(note(path.clone())),
            }
        }
    }
}
