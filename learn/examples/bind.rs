//! `bind MODULE DIRECTORY` writes the JavaScript that calls a WebAssembly module, and the module that
//! goes with it. Unlike an installed `wasm-bindgen`, it always has the version of `Cargo.lock`.

use std::error::Error;

use wasm_bindgen_cli_support::Bindgen;

fn main() -> Result<(), Box<dyn Error>> {
    let [_, module, directory] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: bind MODULE DIRECTORY".into());
    };
    let mut bindgen = Bindgen::new();
    bindgen.input_path(module).no_modules(true)?.remove_name_section(true);
    Ok(bindgen.generate(directory)?)
}
