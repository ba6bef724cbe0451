//! Creates or reuses the cluster's account at the CA.

use crate::client::{Context, Limit};
use crate::{CaCall, Call, Change, Directory, Error, Level, Query, Refusal, Reply};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use tepui_apps::Acme;

/// The directory of Let's Encrypt's production CA.
pub const DEFAULT_DIRECTORY: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// How long the CA may take for all requests of an enrollment.
const TIMEOUT: Duration = Duration::from_secs(20);

// The scheduler has the same limit, but would check it only after the key was replaced.
const URL_BYTES_MAX: usize = 2_048;

/// An operator's request to enable ACME. The driver checks the email address and the roots.
#[derive(Clone, Debug, Default)]
pub struct Enrollment {
    /// Without the agreement, the answer is [`Error::NoAgreement`].
    pub agrees_to_terms: bool,
    /// `None` keeps the current CA, or else selects [`DEFAULT_DIRECTORY`].
    pub directory: Option<String>,
    /// `None` keeps the value for the same CA, and an empty text removes it.
    pub email: Option<String>,
    /// PEM certificates. `None` and an empty text work as for `email`.
    pub trusted_roots: Option<String>,
    /// See [`Acme::skips_self_check`].
    pub skips_self_check: bool,
}

fn update(setting: &mut Option<String>, given: Option<&str>) {
    match given {
        None => {}
        Some("") => *setting = None,
        Some(text) => *setting = Some(text.into()),
    }
}

impl Enrollment {
    /// The new settings, without a thumbprint.
    pub(crate) fn settings(&self, current: Option<&Acme>) -> Result<Acme, Error> {
        let directory = match (&self.directory, current) {
            (Some(directory), _) => directory.as_str(),
            (None, Some(current)) => current.directory.as_str(),
            (None, None) => DEFAULT_DIRECTORY,
        };
        if !directory.starts_with("https://") || directory.len() > URL_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the directory must be an https:// URL of at most {URL_BYTES_MAX} bytes"
            )));
        }
        let mut acme = match current {
            Some(current) if current.directory == directory => current.clone(),
            _ => Acme::default(),
        };
        acme.directory = directory.into();
        acme.skips_self_check = self.skips_self_check;
        update(&mut acme.email, self.email.as_deref());
        update(&mut acme.trusted_roots, self.trusted_roots.as_deref());
        Ok(acme)
    }
}

/// What an enrollment waits for.
#[derive(Clone, Copy, Debug)]
enum Step {
    ReadingSettings,
    ReadingAccount,
    SelectingCa,
    ReadingDirectory,
    Opening,
    Updating,
    Creating,
    Storing,
    Recording,
}

#[derive(Debug)]
pub struct Enrolling {
    enrollment: Enrollment,
    step: Step,
    previous: Option<Acme>,
    /// Whether the secret has an account at the chosen CA.
    has_account: bool,
    /// The new settings.
    pub acme: Acme,
    pub limit: Option<Limit>,
}

impl Enrolling {
    pub fn start(enrollment: Enrollment) -> (Enrolling, Call) {
        let enrolling = Enrolling {
            enrollment,
            step: Step::ReadingSettings,
            previous: None,
            has_account: false,
            acme: Acme::default(),
            limit: None,
        };
        (enrolling, Call::Read(Query::Settings))
    }

    /// Returns the next call, or `None` once ACME is enabled.
    pub fn resume(
        &mut self,
        result: Result<Reply, Error>,
        cx: &mut Context,
    ) -> Result<Option<Call>, Error> {
        let (step, call) = match (self.step, result) {
            (Step::ReadingSettings, Ok(Reply::Settings(current))) => {
                self.acme = self.enrollment.settings(current.as_ref())?;
                self.previous = current;
                // This fails without the permission for secrets, before the CA creates anything.
                (Step::ReadingAccount, Call::ReadAccount)
            }
            (Step::ReadingAccount, Ok(Reply::StoredAccount(directory))) => {
                self.has_account = directory.as_ref() == Some(&self.acme.directory);
                self.limit = Some(Limit {
                    since: cx.now.mono,
                    length: TIMEOUT,
                });
                (Step::SelectingCa, Call::SelectCa(self.acme.clone()))
            }
            (Step::SelectingCa, Ok(_)) => (Step::ReadingDirectory, Call::Ca(CaCall::ReadDirectory)),
            (Step::ReadingDirectory, Ok(Reply::Directory(directory))) => {
                self.register(directory)?
            }
            (Step::Opening, Ok(Reply::Thumbprint(thumbprint))) => {
                self.acme.thumbprint = thumbprint;
                // The update also shows whether the CA still has the account.
                let update = CaCall::UpdateAccount(self.acme.email.clone());
                (Step::Updating, Call::Ca(update))
            }
            (Step::Updating, Err(Error::Refused(refusal))) if refusal.is_account_gone() => {
                let text = "replaces the ACME account, which the CA no longer accepts";
                cx.log(Level::Info, text.into());
                self.create()
            }
            (Step::Creating, Ok(Reply::Thumbprint(thumbprint))) => {
                self.acme.thumbprint = thumbprint;
                self.limit = None;
                (Step::Storing, Call::StoreAccount)
            }
            (Step::Updating | Step::Storing, Ok(_)) => {
                self.limit = None;
                let change = Change::Settings {
                    previous: self.previous.take(),
                    next: Box::new(self.acme.clone()),
                };
                (Step::Recording, Call::Change(change))
            }
            (Step::Recording, Ok(_)) => return Ok(None),
            (_, Err(error)) => return Err(error),
            (step, Ok(reply)) => unreachable!("{reply:?} does not answer {step:?}"),
        };
        self.step = step;
        Ok(Some(call))
    }

    fn register(&self, directory: Directory) -> Result<(Step, Call), Error> {
        if directory.requires_external_account {
            return Err(Error::Refused(Refusal {
                kind: "externalAccountRequired".into(),
                detail: "says the directory".into(),
                ..Refusal::default()
            }));
        }
        if !self.enrollment.agrees_to_terms {
            return Err(Error::NoAgreement(directory.terms));
        }
        if self.has_account {
            return Ok((Step::Opening, Call::Ca(CaCall::OpenAccount)));
        }
        Ok(self.create())
    }

    fn create(&self) -> (Step, Call) {
        let create = CaCall::CreateAccount(self.acme.email.clone());
        (Step::Creating, Call::Ca(create))
    }
}
