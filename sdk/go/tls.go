package baton

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
)

// loadTLS builds the TLS configuration from the files that the options name.
func loadTLS(o Options) (*tls.Config, error) {
	config := &tls.Config{InsecureSkipVerify: o.InsecureSkipTLSVerify}
	if o.CACert != "" {
		bundle, err := os.ReadFile(o.CACert)
		if err != nil {
			return nil, newError(ErrInvalid, "cannot read CACert: %v", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(bundle) {
			return nil, newError(ErrInvalid, "CACert %q contains no PEM certificate", o.CACert)
		}
	}
	if o.Cert == "" && o.Key == "" {
		return config, nil
	}
	if o.Cert == "" || o.Key == "" {
		return nil, newError(ErrInvalid, "Cert is %q and Key is %q, but they must be set together", o.Cert, o.Key)
	}
	pair, err := tls.LoadX509KeyPair(o.Cert, o.Key)
	if err != nil {
		return nil, newError(ErrInvalid, "cannot load Cert %q with Key %q: %v", o.Cert, o.Key, err)
	}
	// Unlike Certificates, this also sends a certificate whose CA the server does not list, so that the server says why it fails.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return config, nil
}

// connectionTLS returns the TLS configuration of a new connection.
func connectionTLS(o Options, host string) (config *tls.Config, err error) {
	if o.TLS != nil && !o.hasTLSOptions() {
		config = o.TLS.Clone()
	} else if config, err = loadTLS(o); err != nil {
		// A file may be half-written, so only this attempt fails. An [*Error] would end the call.
		return nil, errors.New(detailsOf(err).Message)
	}
	config.ServerName = cmp.Or(config.ServerName, host)
	return config, nil
}

// isTLSRejection reports whether either side has rejected the other's certificate. Under TLS 1.3, the server's alert
// arrives only after the client has sent its request.
func isTLSRejection(err error) bool {
	_, isUnverified := errors.AsType[*tls.CertificateVerificationError](err)
	alert, isOpError := errors.AsType[*net.OpError](err)
	return isUnverified || isOpError && alert.Op == "remote error"
}
