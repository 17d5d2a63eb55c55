# paths: behavioral_tests/browser/*

build

step "the live page in a browser"
debian chromium fonts-dejavu-core
command -v npm >/dev/null || debian npm
echo "Installing into target/browser from npm: Playwright and ESLint"
behavioral_tests/browser/run target/debug/raft
