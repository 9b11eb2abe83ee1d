"""The SDK conformance runner."""
