//! The Lua engine of the thread that runs the store.

use scripting::Engine;

thread_local! {
    pub static ENGINE: Engine = Engine::default();
}
