build

step "the live page in Chromium"
debian chromium firefox-esr fonts-dejavu-core
nodejs
echo "Installing into target/browser from npm: Playwright and ESLint"
behavioral_tests/browser/run target/debug/raft

step "the same in Firefox"
FIREFOX=/usr/bin/firefox-esr behavioral_tests/browser/run target/debug/raft
