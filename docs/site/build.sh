#!/usr/bin/env bash
# Builds the manual as a site with search, in target/site. Needs mdBook 0.5.
set -euo pipefail
[ "$#" -eq 0 ] || { echo "usage: $0" >&2; exit 2; }
command -v mdbook >/dev/null || { echo "mdBook is missing. Install it with: cargo install --locked mdbook" >&2; exit 1; }
cd "$(dirname "$0")/../.."
site="$PWD/target/site"
book="$(mktemp -d)"
trap 'rm -rf "$book"' EXIT

cp docs/site/{book.toml,site.css} "$book"
cp -r docs "$book/src"
rm -r "$book/src/site"
sed 's|](docs/|](|g' CHANGELOG.md >"$book/src/CHANGELOG.md"
cd "$book"

# The site has the changelog, but no other file from outside docs. Links to those keep only their text.
sed -Ei 's|\.\./CHANGELOG\.md|CHANGELOG.md|g; s|\[([^][]*)\]\(\.\./\.\./[^)]*\)|\1|g' src/*.md src/*/*.md

# The sidebar has the headings of the contents, and the first link of each item.
{
    printf '# Summary\n\n[Contents](README.md)\n'
    sed -En 's/^## (.*)/\n# \1\n/p; s/^(- \[[^]]*\]\([^)]*\)).*/\1/p' src/README.md
} >src/SUMMARY.md

# mdBook only warns of some mistakes that lose text, such as a <word> that it takes for an HTML tag.
mdbook build --dest-dir "$site" 2>&1 | tee log
! grep -qE 'WARN|ERROR' log
