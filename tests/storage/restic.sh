#!/bin/sh
# Fetches restic 0.18, the release in Debian 13, and prints its path.
set -eu
cd "$(dirname "$0")/.."
./conda.sh restic-0.18.1-ha8f183a_0 1e2d4fe6361205cc1e40282284fe616f504999368f5bed1a5791b670a63f451c restic >&2
echo "$PWD/.cache/restic/restic"
