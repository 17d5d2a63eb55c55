step "the book and its links"
echo "Installing into target/book-tools from conda-forge, unless present: mdBook and lychee"
docs/book --without-lessons # the check `learn` builds them
