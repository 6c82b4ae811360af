//! Combines a properties file or the environment with overrides and config providers.

use std::{env, path::Path};

use seedlog_core::{
    config::{OverrideMap, broker_keys},
    security::SecurityProtocol,
};
use seedlog_net::settings_file::is_curly_quote;

use super::{
    Format, LOG_DIR, NodeConfig, Problems, SettingsError, environment, file, image::Image, items,
    jaas_file, providers, scripted,
};

impl NodeConfig {
    /// Reads a property file, then overrides of the form `NAME=VALUE`, which win.
    ///
    /// # Errors
    ///
    /// When the file cannot be read, or settings are rejected.
    pub fn load(file: &Path, overrides: &[String]) -> Result<Self, SettingsError> {
        let mut notes = Vec::new();
        let settings =
            file::read_properties(file, &mut notes).map_err(|cause| SettingsError::Unreadable {
                path: file.to_owned(),
                cause,
            })?;
        let is_empty = settings.is_empty();
        let (image, mut problems) = (Image::current(), Problems::default());
        let mut settings = resolve(settings, overrides, &mut problems, &mut notes)?;
        if let Some(image) = image {
            image.note_ignored_files(file, &mut notes);
            // With a file, `log.dir` has always named the directory.
            if !settings.contains_key(broker_keys::LOG_DIRS.name())
                && let Some(dir) = settings.remove(broker_keys::LOG_DIR.name())
            {
                settings.insert(broker_keys::LOG_DIRS.name().to_owned(), dir);
            }
            image.choose_log_dir(&mut settings, false, &mut problems, &mut notes);
        }
        let mut config = Self::complete(settings, Format::default(), problems, notes)?;
        if is_empty {
            let is_open = config.listeners.iter().any(|it| {
                SecurityProtocol::of_listener(&config.properties, &it.name)
                    == SecurityProtocol::Plaintext
            });
            let risk = if is_open {
                "; anyone who reaches this node may connect, without authentication"
            } else {
                ""
            };
            config.notes.insert(
                0,
                format!("the configuration file {} is empty{risk}", file.display()),
            );
        }
        Ok(config)
    }

    /// Reads a file that is mounted into the image, then `KAFKA_*` variables, then overrides.
    pub fn from_environment(overrides: &[String]) -> Result<Self, SettingsError> {
        let (mut problems, mut notes) = (Problems::default(), Vec::new());
        let image = Image::current();
        let image = image.as_ref();
        scripted::check_sources(image, &mut problems);
        let settings = environment::read(image, &mut problems, &mut notes);
        if settings.is_empty() && overrides.is_empty() && image.is_none() {
            problems.add(
                "no configuration: pass --config FILE, set KAFKA_* variables, or run `seedlog dev`",
            );
        }
        let mut settings = resolve(settings, overrides, &mut problems, &mut notes)?;
        if let Some(image) = image {
            let was_ignored = env::var_os("KAFKA_LOG_DIRS").is_none()
                && !overrides
                    .iter()
                    .any(|it| it.trim().starts_with(broker_keys::LOG_DIRS.name()));
            image.choose_log_dir(&mut settings, was_ignored, &mut problems, &mut notes);
        }
        let format = Format::from_environment();
        let mut config = Self::complete(settings, format, problems, notes)?;
        environment::add_bitnami_defaults(&mut config);
        let mut problems = Problems::default();
        scripted::check(&config, image, &mut problems);
        if !problems.lines().is_empty() {
            return Err(SettingsError::Rejected(problems));
        }
        Ok(config)
    }

    fn complete(
        mut settings: OverrideMap,
        format: Format,
        mut problems: Problems,
        mut notes: Vec<String>,
    ) -> Result<Self, SettingsError> {
        let dirs = log_dir(&settings);
        let dir = Path::new(items(&dirs).next().unwrap_or(LOG_DIR));
        format.apply(&mut settings, dir, &mut problems, &mut notes);
        if !problems.lines().is_empty() {
            return Err(SettingsError::Rejected(problems));
        }
        // SCRAM for clients needs no entry, so a bad file stops only a node that lacks one.
        let unusable = jaas_file::add_server_entries(&mut settings).err();
        let mut config =
            Self::from_settings(settings).map_err(|error| match (error, &unusable) {
                (SettingsError::Rejected(mut problems), Some(problem)) => {
                    problems.add(problem);
                    SettingsError::Rejected(problems)
                }
                (error, _) => error,
            })?;
        notes.extend(unusable);
        config.notes.append(&mut notes);
        Ok(config)
    }
}

/// Applies the overrides and replaces placeholders.
fn resolve(
    mut settings: OverrideMap,
    overrides: &[String],
    problems: &mut Problems,
    notes: &mut Vec<String>,
) -> Result<OverrideMap, SettingsError> {
    for text in overrides {
        let (name, value) = text
            .split_once('=')
            .ok_or_else(|| malformed_override(text))?;
        settings.insert(name.trim().to_owned(), value.trim().to_owned());
    }
    for (name, value) in &settings {
        let value = value.trim();
        if matches!(value.as_bytes(), [b'"', .., b'"'] | [b'\'', .., b'\''])
            || value.starts_with(is_curly_quote) && value.ends_with(is_curly_quote)
        {
            notes.push(format!("{name}: the quotes are part of the value"));
        }
    }
    let written = log_dir(&settings);
    providers::resolve(&mut settings, problems, notes);
    check_misread_log_dir(&written, &log_dir(&settings), problems);
    Ok(settings)
}

fn malformed_override(text: &str) -> SettingsError {
    let names = broker_keys().map(|key| key.name());
    let name = names
        .filter(|it| text.starts_with(it))
        .max_by_key(|it| it.len());
    SettingsError::Override {
        text: name.unwrap_or("...").to_owned(),
    }
}

fn log_dir(settings: &OverrideMap) -> String {
    let value = settings
        .get(broker_keys::LOG_DIRS.name())
        .or_else(|| settings.get(broker_keys::LOG_DIR.name()));
    value.map_or("", |value| value.trim()).to_owned()
}

/// Release 0.1.0 took placeholders literally and garbled Latin-1. Data that it stored under such a path must not be left behind.
fn check_misread_log_dir(written: &str, resolved: &str, problems: &mut Problems) {
    let is_used = |dir: &str| Path::new(dir).join("meta.properties").exists();
    let latin1: Option<Vec<u8>> = written
        .chars()
        .map(|character| character.try_into().ok())
        .collect();
    let garbled = latin1.as_deref().map(String::from_utf8_lossy);
    if !is_used(resolved)
        && let Some(old) = [written]
            .into_iter()
            .chain(garbled.as_deref())
            .find(|dir| is_used(dir))
    {
        problems.add(format!("log.dirs: an earlier release stored this node's data in {old}; move that directory to {resolved}"));
    }
}
