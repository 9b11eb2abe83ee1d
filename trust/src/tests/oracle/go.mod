module baton.example/trust-oracle

// The crate follows this release of crypto/x509.
go 1.27
