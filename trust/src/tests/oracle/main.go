// Command oracle generates certificate chains and prints each with the verdict of crypto/x509, for ../differential.rs.
// The same seed and Go release always produce the same output.
package main

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/big"
	"math/rand"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"time"
)

var (
	random *rand.Rand
	now    = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

	// The pools are small, so that hosts, names and constraints often match or nearly match.
	hosts     = []string{"db.example.com", "DB.Example.com.", "a.db.example.com", "example.com", "db_1.example.org", "db"}
	patterns  = []string{"*.example.com", "*.EXAMPLE.org", "*.com", "*", "d*.example.com", "db.*.com", "a..com", "10.0.0.1"}
	addresses = []string{"10.0.0.1", "10.128.0.1", "192.0.2.1", "::ffff:10.0.0.1", "2001:db8::1"}
	emails    = []string{"a@example.com", "A@example.com", "a@DB.example.com", "a@example.org", "a@b@c.example.com"}
	uris      = []string{"spiffe://example.com/a", "spiffe://u@db.example.com:1/a?b#c", "https://example.org", "https://[::1]", "urn:a"}
	oddURIs   = []string{"s://[a]", "s://a[::1]", "s://a::1]", "s://[::1]a", "s://[::1%25a]:1", "s://^@a", "s:/%a", "s:%", "s:/%41?%", "s:a#%"}
	domains   = []string{"example.com", ".example.com", "DB.example.com", "web.example.com", "ample.com", "com", "org", ""}
	networks  = []string{"10.0.0.0/8", "10.0.0.0/9", "10.0.0.1/32", "0.0.0.0/0", "2001:db8::/32", "::/0", "10.99.0.0/8", "::ffff:10.0.0.0/104"}
	policies  = []asn1.ObjectIdentifier{{1, 2, 1}, {1, 2, 2}, {2, 5, 29, 32, 0}}

	// Attribute values that are not strings: a valid and an invalid encoding of each type.
	attributes = []string{
		"\x01\x01\xff", "\x01\x01\x01", "\x02\x0812345678", "\x02\x09123456789", "\x03\x02\x01\x02", "\x03\x02\x01\x01",
		"\x06\x01\x2a", "\x06\x01\x80", "\x17\x0d300228000000Z", "\x17\x0d300230000000Z",
		"\x04\x00", "\x05\x00", "\x1a\x01a", "\x30\x01a", "\x93\x01a", // These are never invalid.
	}

	// Keys other than Ed25519, which are expensive to generate or verify.
	slowKeys []crypto.Signer
)

func main() {
	seed := flag.Uint64("seed", 1, "seed of the generator")
	count := flag.Int("count", 1, "number of chains")
	flag.Parse()
	random = rand.New(rand.NewSource(int64(*seed)))
	slowKeys = []crypto.Signer{
		newECDSA(elliptic.P256()), newECDSA(elliptic.P384()), newECDSA(elliptic.P521()), newRSA(1024), newRSA(2048),
	}
	for range *count {
		p := newPeer()
		verdict := "accepted"
		if err := p.verify(); err != nil {
			verdict = fmt.Sprintf("%+q", err)
		}
		fmt.Printf("oracle: %s\nverdict: %s\nhost: %s\ntime: %d\nmutated: %t\ntrusted:\n%spresented:\n%s\n",
			runtime.Version(), verdict, p.host, now.Unix(), p.mutated, encode(p.trusted), encode(p.presented))
	}
}

// A peer holds the inputs of one verification.
type peer struct {
	trusted, presented [][]byte
	host               string // Empty for a client.
	mutated            bool
}

// verify checks the peer as crypto/tls does.
func (p peer) verify() error {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: p.host, CurrentTime: now}
	if p.host == "" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	options.Roots.AppendCertsFromPEM(encode(p.trusted))
	for _, der := range p.presented[1:] {
		intermediate, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		options.Intermediates.AddCert(intermediate)
	}
	leaf, err := x509.ParseCertificate(p.presented[0])
	if err != nil {
		return err
	}
	if leaf.PublicKey == nil {
		return errors.New("unsupported key type")
	}
	_, err = leaf.Verify(options)
	return err
}

func newPeer() (p peer) {
	if !oneIn(3) {
		p.host = pick(pick(hosts, hosts, addresses)...)
	}
	// Each chain concentrates on one feature. Varying all at once would make nearly every chain invalid.
	focus := pick(features...)
	length := pick(1, 2, 2, 3, 3, 4)
	victim := random.Intn(3 * length)
	var issuer entity
	for level := range length {
		subject, isLeaf := newEntity(fmt.Sprint("c", level)), level == length-1
		if level == 0 {
			issuer = subject
		} else if oneIn(20) { // A self-issued certificate, as in a key rollover.
			subject.name = issuer.name
		} else if oneIn(50) { // A forged signature.
			issuer = newEntity(issuer.name)
		}
		der := issue(newTemplate(focus, isLeaf, p.host), subject, issuer)
		if key, ok := issuer.key.(ed25519.PrivateKey); ok && level == victim {
			der, p.mutated = mutate(der, key), true
		}
		if level == 0 || oneIn(20) {
			p.trusted = append(p.trusted, der)
		}
		if isLeaf || level == 0 && oneIn(4) || level > 0 && !oneIn(30) {
			p.presented = slices.Insert(p.presented, 0, der)
		}
		if !isLeaf && oneIn(10) { // Cross-signing by a second root, or by a CA that forms a cycle.
			other := newEntity(pick("other", "c0"))
			p.presented = append(p.presented, issue(newTemplate(focus, false, ""), subject, other))
			if oneIn(3) {
				p.presented = append(p.presented, issue(newTemplate(focus, false, ""), other, subject))
			} else {
				kept := p.trusted[:pick(0, len(p.trusted))]
				p.trusted = append(kept, issue(newTemplate(focus, false, ""), other, other))
			}
		}
		issuer = subject
	}
	others := p.presented[1:]
	random.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return p
}

// newTemplate returns a valid template after applying some features to it.
func newTemplate(focus feature, isLeaf bool, host string) *x509.Certificate {
	c := &x509.Certificate{
		SerialNumber: big.NewInt(random.Int63()),
		NotBefore:    now.AddDate(-1, 0, 0), NotAfter: now.AddDate(pick(1, 30), 0, 0),
		BasicConstraintsValid: !isLeaf, IsCA: !isLeaf,
	}
	if isLeaf && !oneIn(20) || oneIn(10) {
		addNames(c, host)
	}
	if !oneIn(3) {
		focus(c)
	}
	if oneIn(10) {
		pick(features...)(c)
	}
	return c
}

// addNames encodes the SANs itself, because CreateCertificate shortens IPv4-mapped addresses.
func addNames(c *x509.Certificate, host string) {
	const email, dns, uri, ip, registeredID = 1, 2, 6, 7, 8
	hostName := func(host string) asn1.RawValue {
		if address, err := netip.ParseAddr(host); err == nil {
			return tagged(ip, address.AsSlice())
		}
		return tagged(dns, host)
	}
	var names []asn1.RawValue
	if host != "" && !oneIn(4) {
		names = append(names, hostName(host))
	}
	for len(names) == 0 || oneIn(2) {
		names = append(names, pick(
			hostName(pick(hosts...)), hostName(pick(addresses...)), tagged(dns, patterns[0]), tagged(dns, pick(patterns...)),
			tagged(email, pick(emails...)), tagged(uri, pick(pick(uris, uris, uris, oddURIs)...)), tagged(registeredID, "\x2a\x03"),
		))
	}
	addExtension(c, 17, names)
}

// A feature randomizes one aspect of a template.
type feature func(*x509.Certificate)

// Name constraints have the most rules, so they get the most chains.
var features = []feature{
	basicConstraints, pathLength, keyUsage, extendedKeyUsage, validity, otherExtensions, policyExtensions,
	nameConstraints, nameConstraints, nameConstraints, nameConstraints,
}

func basicConstraints(c *x509.Certificate) {
	c.BasicConstraintsValid, c.IsCA, c.MaxPathLen = !oneIn(4), !oneIn(4), -1
}

func pathLength(c *x509.Certificate) {
	if c.IsCA {
		c.MaxPathLen, c.MaxPathLenZero = random.Intn(3), true
	}
}

func keyUsage(c *x509.Certificate) {
	c.KeyUsage = x509.KeyUsage(random.Intn(1 << 9))
}

func extendedKeyUsage(c *x509.Certificate) {
	c.ExtKeyUsage = some(x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageAny,
		x509.ExtKeyUsageCodeSigning, x509.ExtKeyUsageNetscapeServerGatedCrypto)
}

func validity(c *x509.Certificate) {
	*pick(&c.NotBefore, &c.NotAfter) = now.Add(pick(-time.Second, 0, time.Second))
}

func otherExtensions(c *x509.Certificate) {
	c.OCSPServer, c.CRLDistributionPoints = some(uris...), some(uris...)
	addExtension(c, 99, asn1.NullRawValue) // Unknown.
}

func policyExtensions(c *x509.Certificate) {
	addExtension(c, 32, [][]asn1.ObjectIdentifier{{pick(policies...)}})
	if oneIn(3) { // Policy mappings.
		addExtension(c, 33, [][]asn1.ObjectIdentifier{{pick(policies...), pick(policies...)}})
	}
	if oneIn(2) { // requireExplicitPolicy or inhibitPolicyMapping.
		addExtension(c, 36, []asn1.RawValue{tagged(pick(0, 0, 1), []byte{pick[byte](0, 1, 2)})})
	}
	if oneIn(3) { // inhibitAnyPolicy.
		addExtension(c, 54, random.Intn(2))
	}
}

func nameConstraints(c *x509.Certificate) {
	c.PermittedDNSDomainsCritical = oneIn(2)
	switch random.Intn(5) {
	case 0:
		*pick(&c.PermittedEmailAddresses, &c.ExcludedEmailAddresses) = some(pick(emails, domains)...)
	case 1:
		*pick(&c.PermittedURIDomains, &c.ExcludedURIDomains) = some(domains...)
	case 2:
		addNetworks(c)
	default:
		*pick(&c.PermittedDNSDomains, &c.ExcludedDNSDomains) = some(domains...)
	}
}

// addNetworks encodes IP constraints itself, because CreateCertificate clears host bits and refuses
// IPv4-mapped addresses.
func addNetworks(c *x509.Certificate) {
	const ip = 7
	var constraints struct {
		Permitted [][]asn1.RawValue `asn1:"optional,tag:0"`
		Excluded  [][]asn1.RawValue `asn1:"optional,tag:1"`
	}
	for _, text := range some(networks...) {
		network := netip.MustParsePrefix(text)
		mask := net.CIDRMask(network.Bits(), network.Addr().BitLen())
		subtrees := pick(&constraints.Permitted, &constraints.Excluded)
		*subtrees = append(*subtrees, []asn1.RawValue{tagged(ip, append(network.Addr().AsSlice(), mask...))})
	}
	addExtension(c, 30, constraints)
}

// addExtension adds the extension 2.5.29.id, which is sometimes critical.
func addExtension(c *x509.Certificate, id int, value any) {
	extension := pkix.Extension{Id: []int{2, 5, 29, id}, Critical: oneIn(4), Value: must(asn1.Marshal(value))}
	c.ExtraExtensions = append(c.ExtraExtensions, extension)
}

// An entity is the subject or issuer of a certificate.
type entity struct {
	name string
	key  crypto.Signer
}

func newEntity(name string) entity {
	if oneIn(50) {
		return entity{name, pick(slowKeys...)}
	}
	return entity{name, ed25519.NewKeyFromSeed(randomBytes(ed25519.SeedSize))}
}

func issue(c *x509.Certificate, subject, issuer entity) []byte {
	var salt io.Reader // ECDSA is deterministic without a reader.
	switch issuer.key.(type) {
	case *ecdsa.PrivateKey:
		c.SignatureAlgorithm = pick(x509.ECDSAWithSHA1, x509.ECDSAWithSHA256, x509.ECDSAWithSHA384, x509.ECDSAWithSHA512)
	case *rsa.PrivateKey:
		c.SignatureAlgorithm = pick(x509.SHA1WithRSA, x509.SHA256WithRSA, x509.SHA384WithRSA, x509.SHA512WithRSA,
			x509.SHA256WithRSAPSS, x509.SHA384WithRSAPSS)
		salt = bytes.NewReader(make([]byte, 64))
	}
	c.Subject.CommonName = subject.name
	if !c.IsCA && oneIn(20) { // On a CA, this would no longer match the issuer of its certificates.
		value := asn1.RawValue{FullBytes: []byte(pick(attributes...))}
		c.Subject.ExtraNames = []pkix.AttributeTypeAndValue{{Type: []int{2, 5, 4, 45}, Value: value}}
	}
	// Key identifiers are only hints, so a mismatch must not matter.
	c.SubjectKeyId, c.AuthorityKeyId = randomBytes(1), randomBytes(pick(0, 1))
	parent := &x509.Certificate{Subject: pkix.Name{CommonName: issuer.name}}
	return must(x509.CreateCertificate(salt, c, parent, subject.key.Public(), issuer.key))
}

// mutate changes one byte of the TBSCertificate in place, and re-signs the certificate.
func mutate(der []byte, key ed25519.PrivateKey) []byte {
	var certificate struct{ TBS asn1.RawValue }
	must(asn1.Unmarshal(der, &certificate))
	b := &certificate.TBS.Bytes[random.Intn(len(certificate.TBS.Bytes))]
	*b = pick(*b+1, *b-1, *b^(1<<random.Intn(8)), randomBytes(1)[0])
	copy(der[len(der)-ed25519.SignatureSize:], ed25519.Sign(key, certificate.TBS.FullBytes))
	return der
}

// newECDSA replaces ecdsa.GenerateKey, which cannot be seeded.
func newECDSA(curve elliptic.Curve) crypto.Signer {
	scalar := randomBytes((curve.Params().BitSize + 7) / 8)
	scalar[0] = 0
	return must(ecdsa.ParseRawPrivateKey(curve, scalar))
}

// newRSA replaces rsa.GenerateKey, which cannot be seeded.
func newRSA(bits int) crypto.Signer {
	one, e := big.NewInt(1), big.NewInt(65537)
	key, totient := &rsa.PrivateKey{N: big.NewInt(1), E: int(e.Int64())}, big.NewInt(1)
	for len(key.Primes) < 2 {
		digits := randomBytes(bits / 16)
		digits[0] |= 0xc0
		if p := new(big.Int).SetBytes(digits); p.ProbablyPrime(0) && new(big.Int).Mod(p, e).Cmp(one) != 0 {
			key.Primes = append(key.Primes, p)
			key.N.Mul(key.N, p)
			totient.Mul(totient, new(big.Int).Sub(p, one))
		}
	}
	key.D = new(big.Int).ModInverse(e, totient)
	key.Precompute()
	return key
}

func encode(certificates [][]byte) (text []byte) {
	for _, der := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

func tagged[T string | []byte](tag int, contents T) asn1.RawValue {
	return asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, Bytes: []byte(contents)}
}

func randomBytes(length int) []byte {
	b := make([]byte, length)
	must(random.Read(b))
	return b
}

func oneIn(n int) bool { return random.Intn(n) == 0 }

func pick[T any](choices ...T) T { return choices[random.Intn(len(choices))] }

// some picks one or two of the choices.
func some[T any](choices ...T) []T { return []T{pick(choices...), pick(choices...)}[:pick(1, 2)] }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
