//! Builds nothing. Its dependencies turn on the features that optional packages need, so that builds
//! with and without those packages share everything that depends on `cc` and `syn`.

use {cc as _, syn as _};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
