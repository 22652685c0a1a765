//! Proves `Send` and `Sync` once for a struct that holds much of a node.

/// Implements `Send` and `Sync` for a struct, and fails to compile unless every field has both.
///
/// Otherwise rustc walks all types below the struct again for each future that holds it, which is
/// most of the time that a capability takes to compile.
#[doc(hidden)]
#[macro_export]
macro_rules! prove_thread_safe {
    ($name:ident: $($field:ident),+) => {
        #[allow(unsafe_code, reason = "shortens the build, and the compiler checks each field")]
        const _: fn(&$name) = {
            // SAFETY: the pattern below is exhaustive, and requires `Send` of each field.
            unsafe impl Send for $name {}
            // SAFETY: the same for `Sync`.
            unsafe impl Sync for $name {}
            fn require<T: Send + Sync>(_: &T) {}
            |$name { $($field),+ }| {
                $(require($field);)+
            }
        };
    };
}
