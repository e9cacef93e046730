//! Text that must not be logged.

use std::fmt;
use std::sync::Arc;

use crate::config::ConfigError;
use crate::secrets::HIDDEN;

/// A password, token or private key. `Debug` hides the text, and there is no `Display`.
///
/// `==` is for comparing configurations, and does not run in constant time.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Returns the secret text. Keep it out of logs and errors.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<&String> for Secret {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// A user name and password.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credentials {
    /// The user name.
    pub username: String,
    /// The password.
    pub password: Secret,
    /// The setting that holds the password, for error messages.
    pub setting: &'static str,
}

impl Credentials {
    pub(super) fn new(
        setting: &'static str,
        username: impl Into<String>,
        password: impl Into<Secret>,
    ) -> Self {
        Self { username: username.into(), password: password.into(), setting }
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let is_invalid = |text: &str| text.is_empty() || text.contains('\0');
        if is_invalid(&self.username) || is_invalid(self.password.expose()) {
            return Err(ConfigError::invalid(
                self.setting,
                "the user name and password must not be empty or contain NUL",
            ));
        }

        Ok(())
    }
}
