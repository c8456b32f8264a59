#!/bin/sh
# Builds the manual as a searchable book, and prints the path of its first page. The result is laid out as the package's
# /usr/share/doc/muster: the book in html/, and beside it the same pages as Markdown.
#
#   deploy/book.sh        replaces target/book
#   deploy/book.sh DIR    writes to DIR, which must not exist
set -eu
top=$(cd "$(dirname "$0")/.." && pwd)
case $#:${1-} in
0:) out=$(cd "$top" && realpath -m "${CARGO_TARGET_DIR:-target}/book") ;;
1:[!-]*)
    out=$(realpath -m "$1")
    if [ -e "$out" ]; then
        echo "book.sh: $out exists already; name a new directory" >&2
        exit 2
    fi
    ;;
*)
    echo "usage: deploy/book.sh [DIR]" >&2
    exit 2
    ;;
esac
cd "$top"
mdbook=$(deploy/mdbook.sh)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

# Prints a line of SUMMARY.md. Usage: chapter INDENT PAGE
chapter() { printf '%s- [%s](%s)\n' "$1" "$(sed -n '1s/^# //p' "$2")" "$2"; }

# The pages keep their places in the repository, so that each link works in both.
mkdir "$work/src"
cp -R deploy/book/. "$work"
cp -R README.md docs "$work/src"
{
    printf '# Summary\n\n[Muster](README.md)\n[Contents](docs/README.md)\n'
    sed -n 's/^## /# /p; s/^- \[[^]]*\](\([^)]*\)).*/\1/p' docs/README.md | while read -r line; do
        case $line in
        '# '*) printf '\n%s\n\n' "$line" ;;
        ../*)
            cp --parents "${line#../}" "$work/src"
            chapter '' "${line#../}"
            ;;
        */README.md)
            chapter '' "docs/$line"
            for page in "docs/${line%/*}"/*.md; do
                [ "$page" = "docs/$line" ] || chapter '  ' "$page"
            done
            ;;
        *) chapter '' "docs/$line" ;;
        esac
    done
} >"$work/src/SUMMARY.md"

# mdBook only warns of a page that it cannot render as written, such as one with a <placeholder> outside of backticks.
if ! MDBOOK_LOG=warn "$mdbook" build "$work" 2>"$work/log" || [ -s "$work/log" ]; then
    cat "$work/log" >&2
    exit 1
fi
rm "$work/src/SUMMARY.md" "$work/book/.nojekyll"
mv "$work/book" "$work/src/html"
mkdir -p "${out%/*}"
rm -rf "$out"
mv "$work/src" "$out"
echo "$out/html/index.html"
