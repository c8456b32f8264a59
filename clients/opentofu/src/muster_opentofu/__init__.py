"""The OpenTofu provider for Muster; see docs/opentofu.md."""
