step "security advisories for the dependencies, from RustSec's database on GitHub"
conda tools/licences cargo-deny=0.19.0
target/tools/licences/bin/cargo-deny --locked check advisories
