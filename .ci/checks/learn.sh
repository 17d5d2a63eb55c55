step "the book, with the page that teaches Raft"
docs/book

step "lints of that page's build"
cargo clippy --locked -p learn --features tools --examples -- -D warnings

step "its lessons in Chromium"
debian chromium firefox-esr fonts-dejavu-core
nodejs
echo "Installing into target/browser from npm: Playwright and ESLint"
behavioral_tests/browser/run learn

step "the same in Firefox"
FIREFOX=/usr/bin/firefox-esr behavioral_tests/browser/run learn
