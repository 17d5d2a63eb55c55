//! Tells the lists that a state holds from those that its `Serialize` builds. Only the order of the
//! former is part of the state, since the latter may have been collected from a hash map.
//!
//! Serde presents both alike, so this goes by type names and addresses, and answers "built" when in
//! doubt. Another compiler may be in doubt more often. Nodes therefore compare the order only where
//! both have counted the same lists.

use std::any::type_name;
use std::ptr;

/// Evidence that the part that is being serialized belongs to the state.
#[derive(Clone, Copy)]
pub struct Held {
    type_name: &'static str,
    /// Separates the caller's variables from those of the state's `Serialize` implementations.
    stack_base: usize,
    /// Whether the parts are the elements of a held collection, which arrive as temporary references.
    has_elements: bool,
}

impl Held {
    /// Calls `serialize` with the evidence for a whole state of type `T`.
    #[inline(never)]
    pub fn with_state<T, R>(serialize: impl FnOnce(Held) -> R) -> R {
        #[inline(never)]
        fn in_own_frame<R>(call: impl FnOnce() -> R) -> R {
            call()
        }
        let marker = 0_u8;
        let stack_base = ptr::from_ref(&marker).addr();
        let held = Held { type_name: type_name::<T>(), stack_base, has_elements: false };
        in_own_frame(|| serialize(held))
    }

    /// Returns the evidence for a part of the current value, unless that may be a temporary.
    pub fn part<T: ?Sized>(self, part: &T) -> Option<Held> {
        let type_name = type_name::<T>();
        // A slice may belong to a temporary on the heap.
        let is_slice = type_name.trim_start_matches('&').starts_with('[');
        let is_held = !is_slice && (self.has_elements || !self.is_local(part));
        is_held.then_some(Held { type_name, has_elements: false, ..self })
    }

    /// Returns the evidence for a collection of type `I`, unless the current value has another
    /// type, or the elements are borrowed.
    pub fn collection<I>(self) -> Option<Held> {
        let name = type_name::<I>().trim_start_matches('&');
        Held { has_elements: true, ..self }.named(name).filter(|_| !name.contains('&'))
    }

    /// Returns the evidence for what the current value serializes as, unless that is another type.
    pub fn named(self, name: &str) -> Option<Held> {
        self.type_name.contains(name).then_some(self)
    }

    /// Returns whether `part` is a local variable of a `Serialize` implementation.
    #[inline(never)]
    fn is_local<T: ?Sized>(self, part: &T) -> bool {
        let marker = 0_u8;
        let (base, top) = (self.stack_base, ptr::from_ref(&marker).addr());
        (base.min(top)..base.max(top)).contains(&ptr::from_ref(part).addr())
    }
}
