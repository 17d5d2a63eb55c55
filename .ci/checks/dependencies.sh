step "licences and sources of the dependencies"
conda tools/licences cargo-deny=0.19.0
target/tools/licences/bin/cargo-deny --locked check licenses sources

if is_night; then
    step "security advisories, from RustSec's database on GitHub"
    target/tools/licences/bin/cargo-deny --locked check advisories
fi
