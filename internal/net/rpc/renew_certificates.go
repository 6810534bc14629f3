package rpc

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// certFile is a PEM file that begins with a certificate.
type certFile struct {
	name string // name of the file without .pem
	cert *x509.Certificate
	rest []byte // the text after the certificate, such as further authorities
}

// RenewCerts signs the certificates of the authority in cfg.Dir again, with a later expiry. Name and Roles select certificates as they
// name them in MakeCerts; by default all are renewed. Hosts are added to each. If Life is 0, a certificate is valid for a year, or for
// its former lifetime if that was longer. An authority of MakeCerts that would expire sooner is renewed too, and is then the first entry
// of the result.
//
// All keys, roles and rights stay. So old and new certificates trust each other, and a single rename replaces a certificate. After an
// error, the result lists the files that were replaced, and the others are unchanged.
func RenewCerts(cfg CertConfig) (renewed []Certificate, err error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if err := checkHosts(cfg.Hosts); err != nil {
		return nil, err
	}
	ca, caKey, err := loadCA(cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, tidemill.Invalid("the directory has no authority, so nothing can be renewed", "give the --dir that holds ca.pem and ca-key.pem")
	}
	if err != nil {
		return nil, err
	}
	files, err := cfg.certsToRenew(ca)
	if err != nil {
		return nil, err
	}
	if files, err = cfg.setNewValidity(files, ca); err != nil {
		return nil, err
	}
	for _, f := range files {
		if err := f.signAndReplace(cfg.Dir, ca, caKey); err != nil {
			return renewed, fmt.Errorf("%s.pem cannot be renewed, and is unchanged: %w: %w", f.name, tidemill.ErrInvalid, errtext.WithoutPath(err))
		}
		renewed = append(renewed, f.describe())
	}
	return renewed, nil
}

// certsToRenew reads the selected certificates that the authority has signed.
func (cfg CertConfig) certsToRenew(ca *x509.Certificate) (files []certFile, err error) {
	names := slices.Compact(slices.Sorted(slices.Values(cfg.Roles)))
	if cfg.Name != "" {
		names = []string{cfg.Name}
	}
	all := len(names) == 0
	if all {
		if names, err = pemFileNames(cfg.Dir); err != nil {
			return nil, err
		}
	}
	for _, name := range names {
		f, err := readCertFile(cfg.Dir, name)
		if err != nil {
			return nil, err
		}
		signed := f.cert != nil && !f.cert.IsCA && f.cert.CheckSignatureFrom(ca) == nil
		switch {
		case signed && cfg.changesPermissions(f.describe()):
			return nil, tidemill.Invalid("%s.pem has other roles or rights, and a renewal keeps them", "leave out --role and --right, or make a certificate with another name", name)
		case signed:
			files = append(files, f)
		case !all:
			return nil, tidemill.Invalid("%s.pem is not a certificate that the authority in ca.pem has signed", "leave out --name to renew all that are", name)
		}
	}
	if len(files) == 0 {
		return nil, tidemill.Invalid("the directory has no certificate of the authority in ca.pem", "copy the certificates there, or leave out --renew to make new ones")
	}
	return files, nil
}

// changesPermissions reports whether cfg asks for other roles or rights than a certificate has.
func (cfg CertConfig) changesPermissions(c Certificate) bool {
	differ := func(asked, has []string) bool {
		return len(asked) > 0 && !slices.Equal(slices.Sorted(slices.Values(asked)), slices.Sorted(slices.Values(has)))
	}
	return differ(cfg.Rights, c.Rights) || (cfg.Name != "" && differ(cfg.Roles, c.Roles))
}

// pemFileNames returns the names of a directory's PEM files without their extension, apart from those of keys.
func pemFileNames(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("the directory cannot be listed: %w: %w", tidemill.ErrInvalid, errtext.WithoutPath(err))
	}
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".pem"); ok && !e.IsDir() && !strings.HasSuffix(name, "-key") {
			names = append(names, name)
		}
	}
	return names, nil
}

// readCertFile reads NAME.pem. The result has no certificate if the file begins with another kind of PEM block.
func readCertFile(dir, name string) (certFile, error) {
	f := certFile{name: name}
	data, err := os.ReadFile(filepath.Join(dir, name+".pem"))
	if err != nil {
		return f, fmt.Errorf("%s.pem cannot be read: %w: %w", name, tidemill.ErrInvalid, errtext.WithoutPath(err))
	}
	block, rest := pem.Decode(data)
	if block != nil && block.Type != "CERTIFICATE" {
		return f, nil
	}
	if block != nil {
		f.rest = rest
		f.cert, err = x509.ParseCertificate(block.Bytes)
	}
	if block == nil || err != nil {
		return f, tidemill.Invalid("%s.pem is damaged", "remove it, or select other certificates with --name", name)
	}
	return f, nil
}

// setNewValidity sets the dates and the hosts of the certificates. If the authority has to be renewed, it is added in front of them.
func (cfg CertConfig) setNewValidity(files []certFile, ca *x509.Certificate) ([]certFile, error) {
	now := cfg.Now()
	// An authority from elsewhere may have constraints that a renewal would drop, so its expiry limits the certificates.
	renewable := strings.HasPrefix(ca.Subject.CommonName, caNamePrefix)
	if !renewable && now.After(ca.NotAfter) {
		return nil, tidemill.Invalid("the authority in ca.pem expired on %s", "renew it with the program that made it", formatTime(ca.NotAfter))
	}
	last := ca.NotAfter
	for _, f := range files {
		c := f.cert
		end := now.Add(cmp.Or(cfg.Life, max(year, c.NotAfter.Sub(c.NotBefore)-backdate))).Truncate(time.Second)
		if !renewable && end.After(ca.NotAfter) {
			end = ca.NotAfter
		}
		if end.After(last) {
			last = end
		}
		c.NotBefore = now.Add(-backdate)
		c.NotAfter = end
		addHosts(c, cfg.Hosts)
	}
	if !last.After(ca.NotAfter) {
		return files, nil
	}
	own, err := readCertFile(cfg.Dir, "ca")
	if err != nil {
		return nil, err
	}
	own.cert = ca
	ca.NotAfter = now.Add(max(caLife, last.Sub(now))).Truncate(time.Second)
	return slices.Insert(files, 0, own), nil
}

// signAndReplace signs f.cert with a new serial number, and replaces the file's first certificate with the result.
func (f certFile) signAndReplace(dir string, ca *x509.Certificate, caKey crypto.Signer) error {
	f.cert.SerialNumber = newSerialNumber()
	der, err := x509.CreateCertificate(rand.Reader, f.cert, ca, f.cert.PublicKey, caKey)
	if err != nil {
		return err
	}
	path, err := filepath.EvalSymlinks(filepath.Join(dir, f.name+".pem"))
	if err != nil {
		return err
	}
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := atomicfile.WriteFile(path, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), f.rest...), old.Mode().Perm()); err != nil {
		return err
	}
	return os.Chmod(path, old.Mode().Perm()) // the umask must not hide the certificate from its readers
}

func (f certFile) describe() Certificate {
	c := Certificate{Name: f.name, Cert: f.name + ".pem", Key: f.name + "-key.pem", Roles: certRoles(f.cert), Hosts: namesAndAddresses(f.cert), Expires: f.cert.NotAfter}
	for _, r := range rights.FromURIs(f.cert.URIs) {
		c.Rights = append(c.Rights, r.String())
	}
	return c
}
