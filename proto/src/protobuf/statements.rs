//! Splits the tokens of a `.proto` file into statements, without knowing what they mean.
//!
//! The values of options are only scanned for their end, so they may have any syntax and any depth.

use super::tokens::Token::{self, Symbol};
use super::tokens::Tokens;

/// A statement such as `int64 id = 1 [deprecated = true];`, or the head of a block such as `message Order {`.
pub(super) struct Statement<'t> {
    /// The offset of its first token.
    pub(super) offset: usize,
    /// The tokens outside brackets and braces.
    pub(super) tokens: Vec<Token<'t>>,
    /// The tokens that stand directly in its square brackets.
    pub(super) options: Vec<Token<'t>>,
    pub(super) end: End,
}

/// What ends a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Semicolon,
    /// A `{`. The following statements are those of its block.
    Block,
    /// The enclosing block or the text has ended first.
    Missing,
}

/// The statements of a text.
pub(super) struct Statements<'t> {
    tokens: Tokens<'t>,
    /// The offsets of the blocks that have not ended, outermost first.
    open_blocks: Vec<usize>,
    /// Whether a `}` has been read that the caller has not been told of.
    has_pending_close: bool,
}

/// The deepest nesting of blocks. `protoc` allows 31.
pub(super) const MAX_DEPTH: usize = 64;

impl<'t> Statements<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Self { tokens: Tokens::new(text), open_blocks: Vec::new(), has_pending_close: false }
    }

    /// Returns the next statement of the innermost open block or of the file, or `None` at the end of that.
    pub(super) fn next(&mut self) -> Result<Option<Statement<'t>>, String> {
        while !self.has_pending_close {
            let statement = self.read()?;

            let is_empty = statement.tokens.is_empty() && statement.options.is_empty();
            if !is_empty || statement.end == End::Block {
                return Ok(Some(statement));
            }

            let is_end_of_text = statement.end == End::Missing && !self.has_pending_close;
            if is_end_of_text {
                return match self.open_blocks.last() {
                    Some(offset) => Err(self.error(*offset, "this block has no `}`")),
                    None => Ok(None),
                };
            }
        }

        self.has_pending_close = false;
        self.open_blocks.pop();
        Ok(None)
    }

    /// Skips the rest of the innermost open block.
    pub(super) fn skip_block(&mut self) -> Result<(), String> {
        while let Some(statement) = self.next()? {
            if statement.end == End::Block {
                self.skip_block()?;
            }
        }
        Ok(())
    }

    /// Puts the line and the column of an offset before a message.
    pub(super) fn error(&self, offset: usize, message: &str) -> String {
        self.tokens.error(offset, message)
    }

    fn read(&mut self) -> Result<Statement<'t>, String> {
        let offset = self.tokens.skip_space()?;
        let mut statement = Statement { offset, tokens: Vec::new(), options: Vec::new(), end: End::Missing };

        while let Some(token) = self.tokens.next()? {
            match token {
                Symbol(';') => return Ok(Statement { end: End::Semicolon, ..statement }),
                Symbol('[') => statement.options = self.enclosed(offset)?,
                Symbol('{') if statement.tokens.last() == Some(&Symbol('=')) => {
                    self.enclosed(offset)?;
                }
                Symbol('{') => {
                    self.open_block(offset)?;
                    return Ok(Statement { end: End::Block, ..statement });
                }
                Symbol('}') if self.open_blocks.is_empty() => {
                    return Err(self.error(offset, "a `}` has no `{`"));
                }
                Symbol('}') => {
                    self.has_pending_close = true;
                    break;
                }
                other => statement.tokens.push(other),
            }
        }
        Ok(statement)
    }

    fn open_block(&mut self, offset: usize) -> Result<(), String> {
        if self.open_blocks.len() == MAX_DEPTH {
            let message = format!("blocks are nested past the recursion limit of {MAX_DEPTH}");
            return Err(self.error(offset, &message));
        }

        self.open_blocks.push(offset);
        Ok(())
    }

    /// Reads to the end of a bracket or a brace that has just been opened, and returns the tokens directly in
    /// it.
    fn enclosed(&mut self, statement_offset: usize) -> Result<Vec<Token<'t>>, String> {
        let mut outermost = Vec::new();

        let mut depth = 1_usize;
        while depth > 0 {
            match self.tokens.next()? {
                Some(Symbol('[' | '{')) => depth += 1,
                Some(Symbol(']' | '}')) => depth -= 1,
                Some(token) if depth == 1 => outermost.push(token),
                Some(_) => {}
                None => return Err(self.error(statement_offset, "an option has no end")),
            }
        }
        Ok(outermost)
    }
}
