step "format of the Markdown files"
pypi markdown mdformat==1.0.0 mdformat-gfm==1.0.0 \
    markdown-it-py==4.4.0 mdit-py-plugins==0.8.0 mdurl==0.1.2 wcwidth==0.9.7
if [ -n "${FIX:-}" ]; then
    target/markdown/bin/python .ci/markdown.py
else
    target/markdown/bin/python .ci/markdown.py --check
fi
