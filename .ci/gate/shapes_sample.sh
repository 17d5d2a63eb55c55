build

step "a sample of the process tests with a witness, with standbys, and with TLS and users"
.ci/shapes.py --sample --jobs 3
