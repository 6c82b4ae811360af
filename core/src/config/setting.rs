//! Typed handles of configs. Code names a config by its handle, so a misspelt name or a wrong level does not compile.

use std::{fmt, marker::PhantomData};

use super::{ConfigKey, ConfigType, ConfigValue};

/// The handle of a config at the level `L`, whose values are read as `T`.
#[derive(Debug)]
pub struct Setting<L, T> {
    key: &'static ConfigKey,
    types: PhantomData<(L, T)>,
}

/// The level of a broker's configs.
#[derive(Debug)]
pub enum OfBroker {}

/// The level of a topic's configs.
#[derive(Debug)]
pub enum OfTopic {}

/// The level of a group's configs.
#[derive(Debug)]
pub enum OfGroup {}

/// The handle of a broker config.
pub type BrokerSetting<T> = Setting<OfBroker, T>;

pub(crate) type TopicSetting<T> = Setting<OfTopic, T>;

/// The tables import [`ConfigType::String`], which hides the type.
pub(super) type Text = String;

/// Declares a table of configs. A row that begins with `pub HANDLE: TYPE =` also defines that handle; a config that no code
/// reads needs none.
macro_rules! settings {
    ($(#[$doc:meta])* $visibility:vis $table:ident: $level:ident; $($(pub $handle:ident: $type:ty =)? $row:expr,)*) => {
        $(#[$doc])*
        $visibility const $table: &[$crate::config::ConfigKey] = &[$($row),*];

        $($(
            pub const $handle: $crate::config::setting::Setting<$crate::config::setting::$level, $type> =
                $crate::config::setting::Setting::new(&$row);
        )?)*
    };
}
pub(super) use settings;

impl<L, T: Value> Setting<L, T> {
    pub(super) const fn new(key: &'static ConfigKey) -> Self {
        let reads_as = match key.kind() {
            ConfigType::Short | ConfigType::Int | ConfigType::Long => ConfigType::Long,
            ConfigType::Boolean => ConfigType::Boolean,
            _ => ConfigType::String,
        };
        assert!(
            reads_as.code() == T::KIND.code(),
            "a handle has the type of its row"
        );
        Self {
            key,
            types: PhantomData,
        }
    }

    /// Returns the config's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.key.name()
    }

    pub(crate) const fn key(self) -> &'static ConfigKey {
        self.key
    }

    /// Returns `None` if the text is invalid, as one that another release has stored can be.
    pub(super) fn parse(self, text: &str) -> Option<T> {
        T::of(&self.key.parse(text).ok()?)
    }
}

// Deriving these would ask the same of `L` and `T`.
impl<L, T> Clone for Setting<L, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<L, T> Copy for Setting<L, T> {}

impl<L, T> fmt::Display for Setting<L, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.key.name())
    }
}

/// A type that configs are read as.
pub trait Value: Sized {
    /// The widest config type that it holds.
    const KIND: ConfigType;

    /// Converts a parsed value.
    fn of(value: &ConfigValue) -> Option<Self>;
}

impl Value for i64 {
    const KIND: ConfigType = ConfigType::Long;

    fn of(value: &ConfigValue) -> Option<Self> {
        value.as_long()
    }
}

impl Value for bool {
    const KIND: ConfigType = ConfigType::Boolean;

    fn of(value: &ConfigValue) -> Option<Self> {
        Some(*value == ConfigValue::Boolean(true))
    }
}

/// Lists and fractions are read as Kafka shows them.
impl Value for String {
    const KIND: ConfigType = ConfigType::String;

    fn of(value: &ConfigValue) -> Option<Self> {
        Some(value.to_string())
    }
}
