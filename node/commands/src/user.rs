//! `seedlog user`: SCRAM credentials. The password is salted here and never sent.

use std::{
    io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _},
    path::PathBuf,
};

use clap::{Subcommand, ValueEnum};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use seedlog_core::{
    protocol::messages::{
        AlterUserScramCredentialsRequestData, DescribeUserScramCredentialsRequestData,
        alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
    },
    security::salted_password,
};
use seedlog_net::text_file::{decode, is_garbled};
use seedlog_server::{config::read_text, sys};

use super::{
    bootstrap::{Bootstrap, CommandError},
    listing::{Listing, print_listing},
    output::print,
    session::{Session, check, wire},
};

const PASSWORD_BYTES_MAX: u64 = 4096;

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user, or change a password
    ///
    /// The password is the first line of standard input or of --password-file. A terminal prompts for it.
    Set(SetArgs),
    /// Delete all credentials of a user, and close its connections; ACLs and quotas stay
    Delete(DeleteArgs),
    /// List the users and their mechanisms
    List(Listing),
}

/// The discriminant is Kafka's code.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Mechanism {
    #[value(name = "SCRAM-SHA-256")]
    Sha256 = 1,
    #[value(name = "SCRAM-SHA-512")]
    Sha512 = 2,
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    /// The user name
    name: String,
    /// Repeatable, or comma-separated. The default sets both, so that no old password stays valid
    #[arg(
        long = "mechanism",
        value_name = "MECHANISM",
        value_delimiter = ',',
        ignore_case = true,
        default_value = "SCRAM-SHA-256,SCRAM-SHA-512"
    )]
    mechanisms: Vec<Mechanism>,
    /// The number of PBKDF2 iterations
    #[arg(long, value_name = "N", default_value_t = 4096)]
    iterations: u16,
    /// Read the password from this file
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// The user name
    name: String,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub async fn run(command: &UserCommand) -> Result<(), CommandError> {
    match command {
        UserCommand::Set(args) => set(args).await,
        UserCommand::Delete(args) => delete(args).await,
        UserCommand::List(listing) => {
            let credentials = credentials(&mut Session::new(&listing.bootstrap)?).await?;
            let rows = credentials.into_iter().map(|(user, code, iterations)| {
                let mechanism = Mechanism::value_variants()
                    .iter()
                    .find(|it| **it as i8 == code);
                let mechanism = mechanism.and_then(ValueEnum::to_possible_value);
                [
                    user.into(),
                    mechanism.map(|it| it.get_name().to_owned()).into(),
                    iterations.into(),
                ]
            });
            print_listing(listing, ["user", "mechanism", "iterations"], rows)
        }
    }
}

async fn set(args: &SetArgs) -> Result<(), CommandError> {
    let text = match &args.password_file {
        Some(path) => read_text(path).map_err(|error| {
            io::Error::other(format!("cannot read {}: {error}", path.display()))
        })?,
        None => read_password()?,
    };
    let password = text
        .split(['\r', '\n'])
        .next()
        .filter(|line| !line.is_empty());
    let password = password.ok_or_else(|| CommandError::Message("the password is empty".into()))?;
    let mut mechanisms = args.mechanisms.clone();
    mechanisms.sort_by_key(|it| is_login_mechanism(&args.bootstrap, *it as i8));
    let mut session = Session::new(&args.bootstrap)?;
    set_password(
        &mut session,
        (&args.name, password),
        &mechanisms,
        args.iterations,
    )
    .await?;
    Ok(print(format_args!("Set the password of {}.", args.name))?)
}

/// Returns whether a command logs in with the mechanism of this code.
///
/// A command that changes its own user must change that credential last, because it cannot log in afterwards.
pub fn is_login_mechanism(bootstrap: &Bootstrap, code: i8) -> bool {
    let name = match code {
        1 => "SCRAM-SHA-256",
        _ => "SCRAM-SHA-512",
    };
    bootstrap.sasl_mechanism() == Some(name)
}

pub async fn set_password(
    session: &mut Session<'_>,
    (name, password): (&str, &str),
    mechanisms: &[Mechanism],
    iterations: u16,
) -> Result<(), CommandError> {
    // A request may change only one credential of a user.
    for mechanism in mechanisms {
        let credential = upsertion((name, password), *mechanism, iterations)?;
        let request =
            AlterUserScramCredentialsRequestData::default().with_upsertions(vec![credential]);
        alter(session, &request).await?;
    }
    Ok(())
}

pub fn upsertion(
    (name, password): (&str, &str),
    mechanism: Mechanism,
    iterations: u16,
) -> io::Result<ScramCredentialUpsertion> {
    let salt: [u8; 32] = sys::random()?;
    let salted = salted_password(mechanism as i8, password, &salt, iterations.into());
    Ok(ScramCredentialUpsertion::default()
        .with_name(wire(name))
        .with_mechanism(mechanism as i8)
        .with_iterations(iterations.into())
        .with_salt(salt.to_vec().into())
        .with_salted_password(salted.map_err(io::Error::other)?.into()))
}

fn read_password() -> io::Result<String> {
    let input = io::stdin();
    let read = || {
        let mut line = Vec::new();
        input
            .lock()
            .take(PASSWORD_BYTES_MAX + 1)
            .read_until(b'\n', &mut line)?;
        if line.strip_suffix(b"\n").unwrap_or(&line).len() as u64 > PASSWORD_BYTES_MAX {
            return Err(io::Error::other(format!(
                "the password exceeds {PASSWORD_BYTES_MAX} bytes"
            )));
        }

        // In UTF-16 the read ends within the line end, which is no part of the password.
        let (text, has_errors) = decode(&line);
        let password = text.split(['\r', '\n']).next().unwrap_or_default();
        if has_errors && is_garbled(password) {
            return Err(io::Error::other(
                "the password is not UTF-8; for a file in UTF-16, use --password-file",
            ));
        }
        Ok(password.to_owned())
    };
    if !input.is_terminal() {
        return read();
    }
    let normal = tcgetattr(&input)?;
    let mut hidden = normal.clone();
    hidden.local_modes = (normal.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(&input, OptionalActions::Now, &hidden)?;
    let _ = write!(io::stderr(), "Password: ");
    let line = read();
    tcsetattr(&input, OptionalActions::Now, &normal)?;
    line
}

async fn delete(args: &DeleteArgs) -> Result<(), CommandError> {
    let mut session = Session::new(&args.bootstrap)?;
    let mut credentials = credentials(&mut session).await?;
    credentials.retain(|(user, ..)| *user == args.name);
    if credentials.is_empty() {
        let text = format!("user {} does not exist; see `seedlog user list`", args.name);
        return Err(CommandError::Message(text.into()));
    }
    credentials.sort_by_key(|(_, code, _)| is_login_mechanism(&args.bootstrap, *code));
    for (user, mechanism, _) in credentials {
        let deletion = ScramCredentialDeletion::default()
            .with_name(user.into())
            .with_mechanism(mechanism);
        let request =
            AlterUserScramCredentialsRequestData::default().with_deletions(vec![deletion]);
        alter(&mut session, &request).await?;
    }
    Ok(print(format_args!("Deleted user {}.", args.name))?)
}

async fn alter(
    session: &mut Session<'_>,
    request: &AlterUserScramCredentialsRequestData,
) -> Result<(), CommandError> {
    let response = session.request(None, request, |response| {
        let mut results = response.results.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    });
    response.await.map(drop)
}

/// Returns the user, the mechanism and the iterations of every credential.
async fn credentials(session: &mut Session<'_>) -> Result<Vec<(String, i8, i32)>, CommandError> {
    let request = DescribeUserScramCredentialsRequestData::default().with_users(None);
    let response = session
        .request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })
        .await?;
    let all = response.results.iter().flat_map(|result| {
        let infos = result.credential_infos.iter();
        infos.map(|info| (result.user.to_string(), info.mechanism, info.iterations))
    });
    let mut all: Vec<_> = all.collect();
    all.sort();
    Ok(all)
}
