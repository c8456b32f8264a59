#!/bin/sh
# Fetches OpenTofu to tests/.cache/opentofu/tofu.
set -eu
exec "$(dirname "$0")/../conda.sh" opentofu-1.11.5-ha770c72_0 \
    e960bb0f76a530a78c50a36f9e4cbfc69c64dcf2162382a1d250afa7f8dca27b tofu
