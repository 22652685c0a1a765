//! What a section is, and the macro that declares one.

use std::any::Any;
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};

use crate::{Input, Selection, Tree, Value};

/// A key with its documentation and value.
pub struct KeyDoc {
    /// Its name within the section.
    pub name: &'static str,
    /// Its doc comment, line by line.
    pub doc: &'static [&'static str],
    /// Its current value, as TOML.
    pub value: String,
}

/// Why a key was not set.
#[derive(Debug, PartialEq, Eq)]
pub enum SetError {
    /// The section has no such key.
    UnknownKey,
    /// The value is invalid. The message says what is allowed and quotes the value unless it is
    /// secret.
    NotAllowed(String),
}

/// A section whose keys are accessible by name.
pub trait Section {
    /// The section's name; empty for top-level keys.
    fn name(&self) -> &'static str;
    /// The section's doc comment, line by line.
    fn doc(&self) -> &'static [&'static str];
    /// Its keys in order.
    fn keys(&self) -> Vec<KeyDoc>;
    /// Sets one key.
    ///
    /// # Errors
    /// The key is unknown, or the value is not allowed.
    fn set(&mut self, key: &str, input: Input<'_>) -> Result<(), SetError>;
    /// Whether the value of `key` may be a secret.
    #[doc(hidden)]
    fn is_secret(&self, _key: &str) -> bool {
        false
    }
    /// Its keys in order, each with its value as TOML without secrets.
    #[doc(hidden)]
    fn masked(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
    /// For each key in order, a description of its valid values.
    #[doc(hidden)]
    fn allowed(&self) -> Vec<String> {
        Vec::new()
    }
}

pub fn read<T: Value>(input: Input<'_>) -> Result<T, SetError> {
    T::read(input).ok_or_else(|| refusal::<T>(input, &T::allowed()))
}

fn refusal<T: Value>(input: Input<'_>, allowed: &str) -> SetError {
    let shown = if T::SECRET { "the value".into() } else { input.shown() };
    SetError::NotAllowed(format!("{shown} is not allowed, expected {allowed}"))
}

/// Checks that a value is within its bounds.
pub fn within<T: Value + PartialOrd>(
    value: T,
    (low, high): (T, T),
    input: Input<'_>,
) -> Result<T, SetError> {
    if (&low..=&high).contains(&&value) {
        return Ok(value);
    }
    let range = format!("between {} and {}", low.render(), high.render()).replace('"', "");
    Err(refusal::<T>(input, &range))
}

/// Mere data. A tree of it has the same auto traits as a struct of its sections.
pub trait Plain: Any + fmt::Debug + Send + Sync + UnwindSafe + RefUnwindSafe {}

impl<T: Any + fmt::Debug + Send + Sync + UnwindSafe + RefUnwindSafe> Plain for T {}

/// What holds for all sections of a list.
#[derive(Clone, Copy)]
pub struct Traits {
    /// The first that matches a stream applies.
    pub is_ordered: bool,
    /// To leave one out could let a viewer in.
    pub protects: bool,
    /// A capability may refuse a change, in its `check_reload`.
    pub is_checked_at_reload: bool,
    /// It names something outside the configuration, which a capability checks in its `probe`.
    pub is_probed: bool,
    /// The command version that all origins must run before one is stored. An origin that does not know
    /// a stored section refuses viewers.
    pub required_version: u16,
    /// How many the cluster may store.
    pub stored_max: usize,
}

impl Traits {
    pub const PLAIN: Self = Self {
        is_ordered: false,
        protects: false,
        is_checked_at_reload: false,
        is_probed: false,
        required_version: 0,
        stored_max: usize::MAX,
    };
    pub const ORDERED: Self = Self { is_ordered: true, ..Self::PLAIN };
    /// For lists of which a viewer's start goes through all.
    pub const FEW: Self = Self { stored_max: 100, ..Self::PLAIN };
}

/// A section that can be repeated, such as `[[auth.keys]]`.
pub trait List: Section + Plain + Default + Clone + PartialEq {
    const TRAITS: Traits = Traits::PLAIN;

    /// Checks the section as a whole.
    ///
    /// # Errors
    /// What is wrong with it, and the remedy.
    fn validate(&self, warnings: &mut Vec<String>) -> Result<(), String>;

    /// Why it cannot be in one list with `other`.
    fn conflict(&self, _other: &Self) -> Option<String> {
        None
    }

    /// What is lost, perhaps unnoticed, when a stored one that was `old` becomes this.
    fn warnings_of_change(&self, _old: &Self) -> Vec<String> {
        Vec::new()
    }

    fn streams(&self) -> Selection<'_> {
        Selection::default()
    }

    /// What relays get of a stored one, which need not be valid by itself.
    fn for_relays(&self) -> Option<Self> {
        None
    }

    /// What a relay gets of one, from an origin's file or stored, while it owns a stream that it matches.
    fn for_owner(&self) -> Option<Self> {
        None
    }

    /// Checks that a stored one reaches no further into a node's machine than its file allows.
    ///
    /// # Errors
    /// What it may not use.
    fn check_reach(&self, _file: &Tree) -> Result<(), String> {
        Ok(())
    }
}

/// A released struct with some of the keys of the section `S`.
pub trait View<S> {
    /// Copies its keys from the section.
    fn of(section: &S) -> Self;
    /// Copies its keys to the section.
    fn apply(self, section: &mut S);
}

/// What a key takes beyond `T`, the released type of its field.
#[doc(hidden)]
pub trait Rest<T>: Sized {
    /// Describes all valid values.
    fn allowed() -> String;
    fn read(input: Input<'_>) -> Option<(T, Self)>;
    /// Both as one TOML value.
    fn render(&self, released: &T) -> String;
}

#[doc(hidden)]
pub fn read_with_rest<T: Value, R: Rest<T>>(input: Input<'_>) -> Result<(T, R), SetError> {
    R::read(input).ok_or_else(|| refusal::<T>(input, &R::allowed()))
}

/// Declares a section: struct, defaults, documentation and setter from one list of keys. Each
/// `as NAME { … }` holds the keys of a released struct, which becomes a [`View`]. New keys go into
/// the plain braces. `KEY also FIELD: TYPE` after them keeps the [`Rest`] of a released key.
#[macro_export]
macro_rules! section {
    ($(#[doc = $doc:literal])* $name:ident [$path:literal] $($rest:tt)*) => {
        $crate::section!(@all [$($doc)*] $name $path $($rest)*);
    };
    (
        @all $docs:tt $name:ident $path:literal
        $(as $(#[$attribute:meta])? $view:ident { $($view_keys:tt)* })*
        $({ $($keys:tt)* } $($wide:ident also $rest:ident: $rest_type:ty)?)?
    ) => {
        $crate::section!(
            @struct $docs [non_exhaustive] [$($($wide $rest $rest_type)?)?] $name $path
            $($($view_keys)*)* $($($keys)*)?
        );
        $(
            $crate::section!(@struct $docs [$($attribute)?] [] $view $path $($view_keys)*);
            $crate::section!(@view $name $view $($view_keys)*);
        )*
    };
    (
        @view $name:ident $view:ident
        $($(#[doc = $doc:literal])* $key:ident: $ty:ty = $default:expr $(, in $bounds:expr)?;)*
    ) => {
        impl $crate::View<$name> for $view {
            fn of(section: &$name) -> Self {
                Self { $($key: Clone::clone(&section.$key),)* }
            }
            fn apply(self, section: &mut $name) {
                $(section.$key = self.$key;)*
            }
        }
    };
    (
        @struct [$($section_doc:literal)*] [$($attribute:meta)?]
        [$($wide:ident $rest:ident $rest_type:ty)?] $name:ident $path:literal
        $($(#[doc = $doc:literal])* $key:ident: $ty:ty = $default:expr $(, in $bounds:expr)?;)*
    ) => {
        $(#[doc = $section_doc])*
        $(#[$attribute])?
        #[derive(Clone, PartialEq, Debug)]
        #[allow(unreachable_pub, reason = "a section that only its own crate reads")]
        pub struct $name {
            $($(#[doc = $doc])* pub $key: $ty,)*
            $(#[doc(hidden)] pub $rest: $rest_type,)?
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($key: $default,)* $($rest: Default::default(),)? }
            }
        }

        impl $crate::Section for $name {
            fn name(&self) -> &'static str {
                $path
            }
            fn doc(&self) -> &'static [&'static str] {
                &[$($section_doc),*]
            }
            fn keys(&self) -> Vec<$crate::KeyDoc> {
                let keys = [$($crate::KeyDoc {
                    name: stringify!($key),
                    doc: &[$($doc),*],
                    value: $crate::Value::render(&self.$key),
                },)*];
                $(let keys = keys.map(|key| match key.name {
                    stringify!($wide) => {
                        let value = $crate::section::Rest::render(&self.$rest, &self.$wide);
                        $crate::KeyDoc { value, ..key }
                    }
                    _ => key,
                });)?
                keys.into()
            }
            fn set(&mut self, key: &str, input: $crate::Input<'_>) -> Result<(), $crate::SetError> {
                $(if key == stringify!($wide) {
                    (self.$wide, self.$rest) = $crate::section::read_with_rest(input)?;
                    return Ok(());
                })?
                match key {
                    $(stringify!($key) => {
                        let value = $crate::section::read::<$ty>(input)?;
                        $(let value = $crate::section::within(value, $bounds, input)?;)?
                        self.$key = value;
                    })*
                    _ => return Err($crate::SetError::UnknownKey),
                }
                Ok(())
            }
            fn masked(&self) -> Vec<(&'static str, String)> {
                let keys = [$((stringify!($key), $crate::Value::masked(&self.$key)),)*];
                $(let keys = keys.map(|(key, value)| match key {
                    stringify!($wide) => (key, $crate::section::Rest::render(&self.$rest, &self.$wide)),
                    _ => (key, value),
                });)?
                keys.into()
            }
            fn allowed(&self) -> Vec<String> {
                vec![$(<$ty as $crate::Value>::allowed(),)*]
            }
            fn is_secret(&self, key: &str) -> bool {
                $((key == stringify!($key) && <$ty as $crate::Value>::SECRET))||*
            }
        }
    };
}
