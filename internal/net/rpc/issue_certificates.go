package rpc

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// Roles of users and programs that are not nodes.
const (
	RoleAdmin  = "admin"  // may send commands, manage topics and their rows, and request predictions
	RoleClient = "client" // may request predictions
)

// NodeCert is the base name of the certificate for a node with all roles.
const NodeCert = "node"

// AllNodeRoles returns the roles that nodes have.
func AllNodeRoles() []string {
	return []string{"stream", "worker", "ps", "trainer", "serving", "store"}
}

// Roles returns the roles that certificates can name.
func Roles() []string { return append(AllNodeRoles(), RoleAdmin, RoleClient) }

// CertConfig specifies which certificates to create. Dir is required.
type CertConfig struct {
	// Dir is the directory for the files, and is created if missing. An existing certificate authority there (ca.pem
	// and ca-key.pem) signs the certificates; otherwise a new one is created.
	Dir string
	// Name selects a single certificate, NAME.pem and NAME-key.pem, that has all of Roles. If Name is "", one
	// certificate is created per role and named after it.
	Name string
	// Roles lists the roles of the certificates. If it is empty, the role is Name. If Name is empty too, the whole set
	// is created: one certificate per known role, and "node" for nodes with all roles.
	Roles []string
	// Rights lists the rights of the certificate called Name, each as VERB:PATTERN. A certificate with rights needs no
	// role.
	Rights []string
	// Hosts are the names and IP addresses at which nodes are dialled. localhost, 127.0.0.1 and ::1 are always
	// included.
	Hosts []string
	// Life is how long the certificates are valid, limited by the authority's own expiry. 0 means one year.
	Life time.Duration
	// Now returns the current time. If it is nil, time.Now is used.
	Now func() time.Time
}

// Certificate describes a certificate that MakeCerts created or RenewCerts renewed. Its files are in CertConfig.Dir.
type Certificate struct {
	Name    string    `json:"name"`
	Cert    string    `json:"cert"` // name of the certificate file; the field Key names the private key's file
	Key     string    `json:"key"`
	Roles   []string  `json:"roles,omitempty"` // roles in the certificate; empty for the certificate authority
	Rights  []string  `json:"rights,omitempty"`
	Hosts   []string  `json:"hosts,omitempty"`
	Expires time.Time `json:"expires"`
}

const (
	year     = 365 * 24 * time.Hour
	caLife   = 10 * year
	backdate = time.Hour // certificates are backdated, because other machines' clocks may be behind

	caNamePrefix = "Tidemill development CA "
)

// MakeCerts creates certificates that are signed by a private certificate authority. If the directory has no authority,
// it creates one, which is then the first entry of the result. Keys are readable only by their owner. It never
// overwrites files: if one exists, it returns tidemill.ErrExists before writing anything.
func MakeCerts(cfg CertConfig) ([]Certificate, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Life = cmp.Or(cfg.Life, year)
	if cfg.Life < 0 {
		return nil, tidemill.Invalid("certificates valid for %v", "give a day or more", cfg.Life)
	}
	wanted, err := cfg.certsToIssue()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("the directory for certificates cannot be made: %w: %w", tidemill.ErrInvalid, errtext.WithoutPath(err))
	}
	for _, c := range wanted {
		for _, f := range []string{c.Cert, c.Key} {
			if _, err := os.Lstat(filepath.Join(cfg.Dir, f)); err == nil {
				return nil, errFileExists(f)
			}
		}
	}
	var made []Certificate
	ca, caKey, err := loadCA(cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		ca, caKey, err = makeCA(cfg)
		if err == nil {
			made = append(made, Certificate{Name: "ca", Cert: "ca.pem", Key: "ca-key.pem", Expires: ca.NotAfter})
		}
	}
	if err != nil {
		return nil, err
	}
	for _, c := range wanted {
		if c.Expires, err = cfg.issue(c, ca, caKey); err != nil {
			return made, err
		}
		made = append(made, c)
	}
	return made, nil
}

// certsToIssue validates the configuration and lists the certificates to create.
func (cfg CertConfig) certsToIssue() ([]Certificate, error) {
	if err := checkHosts(cfg.Hosts); err != nil {
		return nil, err
	}
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	for _, h := range cfg.Hosts {
		if !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	one := func(name string, roles []string) Certificate {
		return Certificate{Name: name, Cert: name + ".pem", Key: name + "-key.pem", Roles: roles, Rights: cfg.Rights, Hosts: hosts}
	}
	for _, r := range cfg.Roles {
		if err := checkRoleName(r); err != nil {
			return nil, err
		}
	}
	for _, r := range cfg.Rights {
		if _, err := rights.Parse(r); err != nil {
			return nil, err
		}
	}
	if len(cfg.Rights) > 0 && (cfg.Name == "" || slices.Contains(cfg.Roles, RoleAdmin)) {
		return nil, tidemill.Invalid("rights are for one named certificate without the role admin, which allows everything", "give --name, and leave --role out")
	}
	if cfg.Name == "" {
		var all []Certificate
		for _, r := range cfg.Roles {
			if !slices.ContainsFunc(all, func(c Certificate) bool { return c.Name == r }) {
				all = append(all, one(r, []string{r}))
			}
		}
		if len(all) == 0 {
			for _, r := range Roles() {
				all = append(all, one(r, []string{r}))
			}
			all = append(all, one(NodeCert, AllNodeRoles()))
		}
		return all, nil
	}
	if cfg.Name == "ca" || strings.Trim(cfg.Name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" || strings.HasSuffix(cfg.Name, "-key") {
		return nil, tidemill.Invalid("%.80q cannot name a certificate", "use letters, digits, - and _; ca is the authority's", cfg.Name)
	}
	roles := cfg.Roles
	switch {
	case len(cfg.Rights) > 0: // a certificate that has rights but no roles does not get its name as a default role
	case len(roles) == 0 && cfg.Name == NodeCert:
		roles = AllNodeRoles()
	case len(roles) == 0:
		roles = []string{cfg.Name}
		if checkRoleName(cfg.Name) != nil {
			return nil, tidemill.Invalid("certificate %q has no role", "give one of: "+strings.Join(Roles(), ", "), cfg.Name)
		}
	}
	return []Certificate{one(cfg.Name, roles)}, nil
}

func checkHosts(hosts []string) error {
	for _, h := range hosts {
		if h == "" || strings.ContainsAny(h, " /") || net.ParseIP(h) == nil && strings.Contains(h, ":") {
			return tidemill.Invalid("%.80q is not a host", "give names or IP addresses, without ports", h)
		}
	}
	return nil
}

func checkRoleName(r string) error {
	if slices.Contains(Roles(), r) {
		return nil
	}
	hint := "one of " + strings.Join(Roles(), ", ")
	if n := tidemill.Nearest(r, Roles()); n != "" {
		hint = fmt.Sprintf("did you mean %q?", n)
	}
	return tidemill.Invalid("unknown role %.80q", hint, r)
}

// makeCA creates the certificate authority. Its name includes part of its serial number, so that users can tell two
// authorities apart.
func makeCA(cfg CertConfig) (*x509.Certificate, crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	now, number := cfg.Now(), newSerialNumber()
	t := &x509.Certificate{
		SerialNumber: number, Subject: pkix.Name{CommonName: caNamePrefix + hex.EncodeToString(number.Bytes()[:4])},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(max(caLife, cfg.Life)),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := signAndWriteCert(cfg.Dir, "ca", t, t, key, key)
	if err != nil {
		return nil, nil, err
	}
	ca, err := x509.ParseCertificate(der)
	return ca, key, err
}

// loadCA reads the certificate authority. It returns fs.ErrNotExist if neither of its files exists.
func loadCA(dir string) (*x509.Certificate, crypto.Signer, error) {
	cert, cerr := os.ReadFile(filepath.Join(dir, "ca.pem"))
	key, kerr := os.ReadFile(filepath.Join(dir, "ca-key.pem"))
	switch {
	case errors.Is(cerr, fs.ErrNotExist) && errors.Is(kerr, fs.ErrNotExist):
		return nil, nil, fs.ErrNotExist
	case errors.Is(kerr, fs.ErrNotExist):
		return nil, nil, tidemill.Invalid("the directory has ca.pem but not ca-key.pem, so nothing can be signed", "use the directory that the authority was made in, or another one for a new authority")
	case cerr != nil || kerr != nil:
		return nil, nil, fmt.Errorf("the authority in ca.pem and ca-key.pem cannot be read: %w: %w", tidemill.ErrInvalid, errtext.WithoutPath(errors.Join(cerr, kerr)))
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, nil, fmt.Errorf("the authority in ca.pem and ca-key.pem cannot be used: %w: %w", tidemill.ErrInvalid, err)
	}
	signer, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, nil, tidemill.Invalid("ca.pem is not the certificate of an authority", "use another directory for a new one")
	}
	return pair.Leaf, signer, nil
}

// issue creates one certificate and returns its expiry time.
func (cfg CertConfig) issue(c Certificate, ca *x509.Certificate, caKey crypto.Signer) (time.Time, error) {
	now := cfg.Now()
	if now.After(ca.NotAfter) {
		return time.Time{}, tidemill.Invalid("the authority in ca.pem expired on %s", "renew it and its certificates with --renew", formatTime(ca.NotAfter))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return time.Time{}, err
	}
	until := now.Add(cfg.Life)
	if until.After(ca.NotAfter) {
		until = ca.NotAfter
	}
	t := &x509.Certificate{
		SerialNumber: newSerialNumber(), Subject: pkix.Name{CommonName: "tidemill " + c.Name},
		NotBefore: now.Add(-backdate), NotAfter: until,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, r := range c.Roles {
		t.URIs = append(t.URIs, &url.URL{Scheme: "tidemill", Host: "role", Path: "/" + r})
	}
	for _, s := range c.Rights {
		r, err := rights.Parse(s)
		if err != nil {
			return time.Time{}, err
		}
		t.URIs = append(t.URIs, r.URI())
	}
	// Only a certificate with a node role may be used by a server.
	if slices.ContainsFunc(c.Roles, func(r string) bool { return slices.Contains(AllNodeRoles(), r) }) {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	addHosts(t, c.Hosts)
	_, err = signAndWriteCert(cfg.Dir, c.Name, t, ca, key, caKey)
	return t.NotAfter.Truncate(time.Second), err
}

// addHosts adds the names and IP addresses that a certificate does not have yet.
func addHosts(t *x509.Certificate, hosts []string) {
	for _, h := range hosts {
		switch ip := net.ParseIP(h); {
		case ip == nil && !slices.Contains(t.DNSNames, h):
			t.DNSNames = append(t.DNSNames, h)
		case ip != nil && !slices.ContainsFunc(t.IPAddresses, ip.Equal):
			t.IPAddresses = append(t.IPAddresses, ip)
		}
	}
}

func newSerialNumber() *big.Int {
	var b [16]byte
	rand.Read(b[:])         // rand.Read never fails
	b[0] = b[0]&0x7f | 0x40 // make the number positive and always 16 bytes long
	return new(big.Int).SetBytes(b[:])
}

// signAndWriteCert signs cert and writes it together with its key. The key is written first, so that every certificate file has a
// key.
func signAndWriteCert(dir, name string, cert, ca *x509.Certificate, key, caKey crypto.Signer) ([]byte, error) {
	der, err := x509.CreateCertificate(rand.Reader, cert, ca, key.Public(), caKey)
	if err != nil {
		return nil, fmt.Errorf("certificate %s: %w: %w", name, tidemill.ErrInvalid, err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("key of %s: %w", name, err)
	}
	if err := createPEMFile(filepath.Join(dir, name+"-key.pem"), "PRIVATE KEY", keyDER, 0o600); err != nil {
		return nil, err
	}
	return der, createPEMFile(filepath.Join(dir, name+".pem"), "CERTIFICATE", der, 0o644)
}

func createPEMFile(path, kind string, der []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		if errors.Is(err, fs.ErrExist) {
			return errFileExists(filepath.Base(path))
		}
		return fmt.Errorf("%s cannot be written: %w: %w", filepath.Base(path), tidemill.ErrInvalid, errtext.WithoutPath(err))
	}
	var b bytes.Buffer
	err = pem.Encode(&b, &pem.Block{Type: kind, Bytes: der})
	if err == nil {
		_, err = f.Write(b.Bytes())
	}
	return errors.Join(err, f.Close())
}

func errFileExists(name string) error {
	return fmt.Errorf("%s is already there and is not overwritten; use another name, or give --renew to extend the certificates under the same authority: %w", name, tidemill.ErrExists)
}

func formatTime(t time.Time) string { return timetext.Format(t) }
