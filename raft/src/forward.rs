//! Gives released items of inner packages a definition in this crate. Only a definition inherits
//! `#[deprecated]` from its module: a `pub use` never warns.
//!
//! Enums, traits, and tuple and unit structs stay re-exports, since an alias would break
//! `use Enum::*`, impls and constructors. So do functions with bounds, or with types that have no path.

macro_rules! forward {
    (
        to $($module:ident)::+;
        $(type $($alias:ident $(<$parameter:tt>)?),+;)?
        $(const $constant:ident: $kind:ty;)*
        $(fn $function:ident $(<$life:lifetime>)? ($($name:ident: $input:ty),* $(,)?) $(-> $output:ty)?;)*
    ) => {
        use $(::$module)+ as inner;

        $($(pub type $alias $(<$parameter>)? = inner::$alias $(<$parameter>)?;)+)?
        $(pub const $constant: $kind = inner::$constant;)*
        $(pub fn $function $(<$life>)? ($($name: $input),*) $(-> $output)? {
            inner::$function($($name),*)
        })*
    };
}
