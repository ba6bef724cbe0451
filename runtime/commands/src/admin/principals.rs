//! Implements the commands `tepui principal`, `tepui whoami` and `tepui who-can`.

use super::{Asking, Changing, ListFlags, facts, get, send, tokens};
use crate::credentials::secret_in;
use crate::failure::{Failure, code};
use crate::list::{Only, refuse_before_subcommand};
use crate::session::{Session, encoded};
use crate::text::{command, plain};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;
use std::path::PathBuf;
use tepui_core::access::{self, Action, Object, Rights};
use tepui_process::cli::mesos_files::MesosFiles;
use tepui_security::api::{self, ListedPrincipal, NewToken, Purpose, SetPrincipal, Whoami};

const EXAMPLES: &str = "\
Examples:
  tepui principal add ana --may admin
  tepui principal add ci --may deploy --apps /shop/% --users www --secrets shop/%
  tepui principal add prometheus --may metrics
  tepui principal set ci --host-paths /var/cache/ci:ro
  tepui principal import --credentials credentials.json --acls acls.json";

/// The wildcard that matches every name in a principal's permissions.
const ALL: &str = "%";

#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
    #[command(flatten)]
    pub(super) how: Changing,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Add a principal and print its first token.
    ///
    /// By default, its permissions cover all roles, apps and jobs. With any of --roles, --apps and
    /// --jobs, they cover only what you list. A trailing % in a name is a wildcard.
    #[command(after_help = EXAMPLES, mut_arg("may", |flag| flag.required(true)))]
    Add {
        #[command(flatten)]
        wanted: Wanted,
        /// How long the token is valid [default: forever].
        #[arg(long, value_name = "TIME", value_parser = tokens::seconds)]
        #[arg(conflicts_with = "password_file")]
        ttl: Option<u64>,
    },
    /// Change a principal. Each flag replaces one list, and '' empties it. Other lists are
    /// unchanged.
    Set {
        #[command(flatten)]
        wanted: Wanted,
        /// Remove the principal's imported ACLs, so that only --may applies.
        #[arg(long = "no_acls")]
        no_acls: bool,
    },
    /// List the principals.
    List(ListFlags),
    /// Show a principal's permissions.
    Show { name: String },
    /// Delete a principal and its tokens. Its tasks keep running.
    Delete { name: String },
    /// Add or update principals from Mesos' credentials and ACL files. Administrators are not
    /// changed.
    #[command(group = ArgGroup::new("files").required(true).multiple(true))]
    Import {
        /// The principals and their secrets: JSON, or PRINCIPAL SECRET on each line.
        #[arg(long, group = "files", value_name = "PATH")]
        credentials: Option<String>,
        /// The ACLs. Without them, new principals may perform every Mesos action, as in Mesos.
        #[arg(long, group = "files", value_name = "PATH|JSON")]
        acls: Option<String>,
        /// Show what would happen, without changing anything.
        #[arg(long = "dry-run")]
        dry_run: bool,
    },
}

#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
struct Wanted {
    name: String,
    /// The permissions to grant. deploy changes apps and jobs, but neither data nor secrets. run
    /// includes deploy and set_secrets. balance is for load balancers. admin allows everything.
    #[arg(
        long,
        visible_alias = "permissions",
        value_delimiter = ',',
        value_name = "VERBS"
    )]
    #[arg(value_parser = PossibleValuesParser::new(access::Verb::ALL.iter().map(|one| one.name()))
        .try_map(|name| name.parse::<access::Verb>().map_err(|error| error.to_string())))]
    may: Option<Vec<access::Verb>>,
    /// The roles that its frameworks may use, such as eng,eng/%.
    #[arg(long, value_delimiter = ',')]
    roles: Option<Vec<String>>,
    /// The apps that its permissions cover, such as /shop/%.
    #[arg(long, value_delimiter = ',')]
    apps: Option<Vec<String>>,
    /// The jobs that its permissions cover, such as backup-%.
    #[arg(long, value_delimiter = ',')]
    jobs: Option<Vec<String>>,
    /// The users that its tasks may run as. % does not cover root.
    #[arg(long, value_delimiter = ',')]
    users: Option<Vec<String>>,
    /// The secrets that its permissions cover, as in shop/%. deploy uses them, set_secrets sets
    /// them, and run does both.
    #[arg(long, value_delimiter = ',')]
    secrets: Option<Vec<String>>,
    /// The replicated schedulers whose instances it may run, as in service/shop.
    #[arg(long, value_delimiter = ',')]
    schedulers: Option<Vec<String>>,
    /// The host directories that its tasks may use: PATH or PATH:ro.
    #[arg(long, value_delimiter = ',', value_name = "PATHS")]
    host_paths: Option<Vec<String>>,
    /// Whether its tasks may have privileges equivalent to root on their host.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    privileged: Option<bool>,
    /// A file with a password to use instead of a token. An empty file removes the password.
    #[arg(long, value_name = "PATH")]
    password_file: Option<PathBuf>,
}

impl Wanted {
    fn over(&self, mut rights: Rights) -> Result<SetPrincipal, Failure> {
        rights.may = self.may.clone().unwrap_or(rights.may);
        rights.privileged = self.privileged.unwrap_or(rights.privileged);
        let mut is_limited = false;
        for (given, list) in [
            (&self.roles, &mut rights.roles),
            (&self.apps, &mut rights.apps),
            (&self.jobs, &mut rights.jobs),
            (&self.users, &mut rights.users),
            (&self.secrets, &mut rights.secrets),
            (&self.schedulers, &mut rights.schedulers),
            (&self.host_paths, &mut rights.host_paths),
        ] {
            let Some(given) = given else { continue };
            let is_pattern = |one: &&String| one.len() > 1 && one.ends_with('*');
            if let Some(wrong) = given.iter().find(is_pattern) {
                let text = format!("{}: the wildcard is %, not *", plain(wrong));
                return Err(Failure::usage(text));
            }
            *list = Vec::from_iter(given.iter().filter(|one| !one.is_empty()).cloned());
            is_limited = true;
        }
        if is_limited && rights.is_admin() {
            return Err(Failure::usage(
                "admin allows everything, and no list limits it: use --may run,operate",
            ));
        }
        let is_relative = |app: &&mut String| *app != ALL && !app.starts_with('/');
        (rights.apps.iter_mut().filter(is_relative)).for_each(|app| app.insert(0, '/'));
        let file = self.password_file.as_deref();
        Ok(SetPrincipal {
            name: self.name.clone(),
            rights,
            password: (file.map(|path| secret_in(path, "--password_file"))).transpose()?,
        })
    }
}

impl Flags {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if self.verb.is_some() {
            refuse_before_subcommand(&self.list)?;
        }
        let path = match &self.verb {
            Some(
                Verb::Show { name }
                | Verb::Delete { name }
                | Verb::Add {
                    wanted: Wanted { name, .. },
                    ..
                }
                | Verb::Set {
                    wanted: Wanted { name, .. },
                    ..
                },
            ) => format!("{}?name={}", api::PRINCIPALS, encoded(name)),
            None | Some(Verb::List(_) | Verb::Import { .. }) => api::PRINCIPALS.to_owned(),
        };
        let all: Vec<ListedPrincipal> = get(session, &path)?;
        let named = |name: &str| {
            let text = format!(
                "there is no principal {}: see `tepui principal`",
                plain(name)
            );
            (all.iter().find(|one| one.name == name)).ok_or_else(|| Failure::missing(text))
        };
        let how = &self.how;
        let asking = &self.how.asking;
        match &self.verb {
            None => self.list.run(session, asking, "name", list),
            Some(Verb::List(flags)) => flags.run(session, asking, "name", list),
            Some(Verb::Show { name }) => {
                let found = named(name)?;
                let password = if found.has_password { "set" } else { "" };
                let text = describe(name, &found.rights) + &facts([("password", password.into())]);
                asking.show(session, found, &text)
            }
            Some(Verb::Add { wanted, .. }) if named(&wanted.name).is_ok() => {
                let set = command(&["principal", "set", &wanted.name]);
                let text = format!("this principal exists already. To change it: {set}");
                Err(Failure::new(code::FAILED, text))
            }
            Some(Verb::Add { wanted, ttl }) => self.add(session, wanted, *ttl),
            Some(Verb::Set { wanted, no_acls }) => {
                let mut rights = named(&wanted.name)?.rights.clone();
                rights.acls.take_if(|_| *no_acls);
                let new = wanted.over(rights)?;
                how.protect(session, format!("Change the principal {}?", new.name))?;
                send(session, api::PRINCIPALS, &[&new])?;
                let json = json!({ "name": new.name, "rights": new.rights });
                asking.show(session, &json, &describe(&new.name, &new.rights))
            }
            Some(Verb::Delete { name }) => {
                let id = named(name)?.name.clone();
                how.confirm(session, format!("Delete {name} and its tokens?"))?;
                send(session, api::DELETE_PRINCIPAL, &api::Id { id })?;
                asking.done(session, &format!("Deleted {name} and its tokens."))
            }
            Some(Verb::Import {
                credentials,
                acls,
                dry_run,
            }) => {
                let files = MesosFiles::read(credentials.as_deref(), acls.as_deref())
                    .map_err(|why| Failure::usage(plain(&why.to_string())))?;
                self.import(session, &files, all, *dry_run)
            }
        }
    }

    fn add(
        &self,
        session: &mut Session<'_, '_>,
        wanted: &Wanted,
        ttl_seconds: Option<u64>,
    ) -> Result<(), Failure> {
        let mut rights = Rights::default();
        if wanted.roles.is_none() && wanted.apps.is_none() && wanted.jobs.is_none() {
            for list in [&mut rights.roles, &mut rights.apps, &mut rights.jobs] {
                list.push(ALL.into());
            }
        }
        let new = wanted.over(rights)?;
        let name = &new.name;
        (self.how).protect(session, format!("Add the principal {name}?"))?;
        send(session, api::PRINCIPALS, &[&new])?;
        let rights = &new.rights;
        if rights.allows_some(Action::UpdateApps) && rights.users.is_empty() && !rights.is_admin() {
            let set = command(&["principal", "set", name, "--users", "USER"]);
            session.hint(format_args!("Its tasks cannot choose their user: {set}"));
        }
        if new.password.is_some() {
            return self.how.asking.done(session, &format!("Added {name}."));
        }
        let request = NewToken {
            purpose: Purpose::Principal,
            principal: Some(new.name),
            ttl_seconds,
            uses: None,
            note: String::from("the first token"),
        };
        tokens::create(session, &self.how, &request)
    }

    fn import(
        &self,
        session: &mut Session<'_, '_>,
        files: &MesosFiles,
        known: Vec<ListedPrincipal>,
        dry_run: bool,
    ) -> Result<(), Failure> {
        /// The number of principals per request. The leader takes 0.1 s to hash each password, and
        /// must finish within the request's timeout.
        const BATCH: usize = 16;
        let known = known.into_iter().map(|one| (one.name, one.rights));
        let imported = files.import(&known.collect());
        for note in &imported.notes {
            session.hint(format_args!("Note: {}.", plain(note)));
        }
        let new = |(name, rights): (&String, &Rights)| SetPrincipal {
            name: name.clone(),
            rights: rights.clone(),
            password: files.secret(name).map(String::from),
        };
        let all: Vec<SetPrincipal> = imported.rights.iter().map(new).collect();
        if !dry_run {
            self.how.protect(session, "Import principals?".into())?;
            (all.chunks(BATCH)).try_for_each(|some| send(session, api::PRINCIPALS, &some))?;
        }
        let names = Vec::from_iter(all.iter().map(|one| &*one.name));
        let verb = if dry_run { "Would import" } else { "Imported" };
        let text = match names.join(", ") {
            none if none.is_empty() => String::from("The files name no principal to import."),
            names => format!("{verb} {names}."),
        };
        let json = json!({ "principals": names, "notes": imported.notes });
        self.how.asking.show(session, &json, &text)
    }
}

fn verbs(rights: &Rights) -> String {
    let verbs = rights.may.iter().map(|verb| verb.name());
    Vec::from_iter(verbs.chain(rights.acls.as_ref().map(|_| "by ACLs"))).join(",")
}

/// Formats the lists that restrict a principal's permissions. They do not apply to an
/// administrator.
fn limits(rights: &Rights) -> [String; 4] {
    let lists = [&rights.roles, &rights.apps, &rights.jobs, &rights.users];
    lists.map(|list| match list.join(",") {
        _ if rights.is_admin() => String::from("all"),
        none if none.is_empty() => String::from("-"),
        names => names,
    })
}

fn list(session: &mut Session<'_, '_>, only: &Only, asking: &Asking) -> Result<(), Failure> {
    let mut all: Vec<ListedPrincipal> = get(session, api::PRINCIPALS)?;
    only.retain(&mut all, "principal", |one, name| one.name == name)?;
    table(session, asking, &all)
}

fn table(
    session: &mut Session<'_, '_>,
    asking: &Asking,
    all: &[ListedPrincipal],
) -> Result<(), Failure> {
    let titles = ["PRINCIPAL", "MAY", "ROLES", "APPS", "JOBS", "USERS"];
    asking.list(session, all, titles, |one| {
        let [roles, apps, jobs, users] = limits(&one.rights);
        let name = one.name.clone();
        let may = verbs(&one.rights);
        [name, may, roles, apps, jobs, users]
    })
}

fn describe(name: &str, rights: &Rights) -> String {
    let [roles, apps, jobs, users] = limits(rights);
    let privileged = if rights.privileged { "yes" } else { "" };
    let mut text = facts([
        ("principal", name.to_owned()),
        ("may", verbs(rights)),
        ("roles", roles),
        ("apps", apps),
        ("jobs", jobs),
        ("users", users),
        ("secrets", rights.secrets.join(",")),
        ("schedulers", rights.schedulers.join(",")),
        ("host_paths", rights.host_paths.join(",")),
        ("privileged", privileged.into()),
    ]);
    let Some(acls) = &rights.acls else {
        return text;
    };
    let word = |allows| if allows { "allow" } else { "refuse" };
    for rule in &acls.rules {
        let objects = rule
            .objects
            .as_ref()
            .map(|names| names.join(","))
            .unwrap_or_else(|| "all".into());
        text += &facts([(word(rule.allows), format!("{} on {objects}", rule.action))]);
    }
    text + &facts([(word(acls.permissive), "other actions of Mesos".into())])
}

pub(super) fn whoami(session: &mut Session<'_, '_>, asking: &Asking) -> Result<(), Failure> {
    let me: Whoami = get(session, api::WHOAMI)?;
    let token = facts([("token", me.token.clone().unwrap_or_default())]);
    let text = match &*me.name {
        "" => String::from("This cluster does not require authentication, and allows everything."),
        name => describe(name, &me.rights) + &token,
    };
    asking.show(session, &me, &text)
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tepui who-can update_apps --app /shop/cart
  tepui who-can run_tasks --user root
  tepui who-can use_secrets --secret shop/db")]
pub struct WhoCan {
    /// The action. Unless a flag specifies its object, permission on any object counts.
    #[arg(value_parser = PossibleValuesParser::new(Action::ALL.iter().map(|one| one.name()))
        .try_map(|name| name.parse::<Action>().map_err(|error| error.to_string())))]
    action: Action,
    /// Check the action in this role.
    #[arg(long, value_name = "ROLE", group = "object")]
    role: Option<String>,
    /// Check the action on this app.
    #[arg(long, group = "object")]
    app: Option<String>,
    /// Check the action on this job.
    #[arg(long, group = "object")]
    job: Option<String>,
    /// Check the action on this secret.
    #[arg(long, group = "object")]
    secret: Option<String>,
    /// Check the action for tasks that run as this user.
    #[arg(long)]
    user: Option<String>,
    #[command(flatten)]
    pub(super) asking: Asking,
}

impl WhoCan {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let absolute = |app: &String| format!("/{}", app.trim_start_matches('/'));
        let app = self.app.as_ref().map(absolute);
        let place = Object {
            role: self.role.as_deref(),
            app: app.as_deref(),
            job: self.job.as_deref(),
            secret: self.secret.as_deref(),
            ..Object::CLUSTER
        };
        let user = self.user.as_deref();
        let mut all: Vec<ListedPrincipal> = get(session, api::PRINCIPALS)?;
        all.retain(|one| match (place == Object::CLUSTER, user) {
            (true, None) => one.rights.allows_some(self.action),
            (true, Some(_)) => {
                let mut anywhere = one.rights.clone();
                for list in [&mut anywhere.roles, &mut anywhere.apps, &mut anywhere.jobs] {
                    list.push(ALL.into());
                }
                anywhere.allows(self.action, &Object { user, ..place })
            }
            (false, _) => one.rights.allows(self.action, &Object { user, ..place }),
        });
        table(session, &self.asking, &all)
    }
}
