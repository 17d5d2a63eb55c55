//! What JavaScript calls. It is built only by `learn/run`, with a copy of `states` that has switches.

use wasm_bindgen::prelude::{JsError, wasm_bindgen};

use crate::Player;

/// A [`Player`] whose views are JSON.
#[wasm_bindgen]
pub struct Engine(Player);

#[wasm_bindgen]
impl Engine {
    /// `defect` names the rule to break, or is empty; an instance of the module has one for life.
    /// A failed assertion throws its message, and leaves the instance unusable.
    #[wasm_bindgen(constructor)]
    pub fn new(script: &str, defect: String) -> Result<Engine, JsError> {
        states::BROKEN_RULE.set(defect).map_err(|_| JsError::new("this instance is in use"))?;
        std::panic::set_hook(Box::new(|panic| wasm_bindgen::throw_str(&panic.to_string())));
        Ok(Engine(Player::new(script)?))
    }

    /// See [`Player::play`].
    pub fn play(&mut self, blocks: usize, moves: &str) -> Result<String, JsError> {
        Ok(serde_json::to_string(&self.0.play(blocks, moves))?)
    }
}
