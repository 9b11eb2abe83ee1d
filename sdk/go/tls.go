package baton

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"sync/atomic"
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
	first, err := tls.LoadX509KeyPair(o.Cert, o.Key)
	if err != nil {
		return nil, newError(ErrInvalid, "cannot load Cert %q with Key %q: %v", o.Cert, o.Key, err)
	}
	var latest atomic.Pointer[tls.Certificate]
	latest.Store(&first)
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		// The two files do not match while they are being replaced. The previous pair then stays in use.
		if renewed, err := tls.LoadX509KeyPair(o.Cert, o.Key); err == nil {
			latest.Store(&renewed)
		}
		return latest.Load(), nil
	}
	return config, nil
}

// isTLSRejection reports whether either side has rejected the other's certificate. Under TLS 1.3, the server's alert
// arrives only after the client has sent its request.
func isTLSRejection(err error) bool {
	_, isUnverified := errors.AsType[*tls.CertificateVerificationError](err)
	alert, isOpError := errors.AsType[*net.OpError](err)
	return isUnverified || isOpError && alert.Op == "remote error"
}
