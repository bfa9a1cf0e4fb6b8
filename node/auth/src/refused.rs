//! The reasons for which users and their lists are not changed.

/// Most bytes of a name or a password. Slaves and nameservers copy all users at once.
pub(crate) const LONGEST_WORD: usize = 1024;

/// Why a change is refused, in RocketMQ's words where it has some.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("The username is blank")]
    BlankName,
    #[error("The user is existed")]
    UserExists,
    #[error("The user is not exist")]
    NoUser,
    #[error("password can not be blank")]
    NoPassword,
    #[error("The subject of {0} is not exist.")]
    NoSubjectOf(String),
    #[error("The subject is not exist.")]
    NoSubject,
    #[error("The resource is null.")]
    NoResource,
    #[error("The actions is empty.")]
    NoActions,
    #[error("The source ip is invalid.")]
    SourceIp,
    #[error("The decision is null or illegal.")]
    NoDecision,
    #[error("The super user can only be create by super user")]
    CreatesSuper,
    #[error("The super user can only be update by super user")]
    UpdatesSuper,
    #[error("{0} is the last super user that is enabled: create another one first")]
    LastSuper(String),
    #[error("a name or password of {0} bytes: want at most {LONGEST_WORD}")]
    TooLong(usize),
    #[error("`{key}` is `{value}`: want {want}")]
    Word { key: &'static str, value: String, want: &'static str },
}

impl Refused {
    pub(crate) fn word(key: &'static str, value: &str, want: &'static str) -> Refused {
        Refused::Word { key, value: value.to_owned(), want }
    }
}
