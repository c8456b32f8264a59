"""The OpenTofu provider for Muster; see docs/automation/opentofu.md."""
