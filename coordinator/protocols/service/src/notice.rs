//! Messages to a client that are no errors.

use proto::SqlState;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    pub severity: Severity,
    pub code: SqlState,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
}

impl Notice {
    /// `NOTICE` with SQLSTATE `00000`.
    #[expect(clippy::self_named_constructors, reason = "a notice is also one of the severities of a Notice")]
    pub fn notice(message: impl Into<String>) -> Notice {
        let code = SqlState::SUCCESSFUL_COMPLETION;
        Notice { severity: Severity::Notice, code, message: message.into(), detail: None, hint: None }
    }

    pub fn detail(mut self, detail: impl Into<String>) -> Notice {
        self.detail = Some(detail.into());
        self
    }

    pub fn hint(mut self, hint: impl Into<String>) -> Notice {
        self.hint = Some(hint.into());
        self
    }

    /// `WARNING` with the given SQLSTATE.
    pub fn warning(code: SqlState, message: impl Into<String>) -> Notice {
        Notice { severity: Severity::Warning, code, message: message.into(), detail: None, hint: None }
    }
}
