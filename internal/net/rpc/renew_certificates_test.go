package rpc

import (
	"bytes"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func mustMakeCerts(t *testing.T, cfg CertConfig, age time.Duration) []Certificate {
	t.Helper()
	cfg.Now = func() time.Time { return time.Now().Add(-age) }
	made, err := MakeCerts(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return made
}

func certsIn(dir, name string) TransportSecurity {
	return TransportSecurity{Cert: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+"-key.pem"), CA: filepath.Join(dir, "ca.pem")}
}

func copyOfDir(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

func filesIn(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{}
	for _, e := range entries {
		all[e.Name()], _ = os.ReadFile(filepath.Join(dir, e.Name()))
	}
	return all
}

// checkMutualTrust fails unless a client and a server accept each other's certificates.
func checkMutualTrust(t *testing.T, client, server TransportSecurity) {
	t.Helper()
	serverConfig, err := server.ServerTLS(RequireClientCerts)
	if err != nil {
		t.Fatal(err)
	}
	newConfig, err := client.ClientTLS("trainer")
	if err != nil {
		t.Fatal(err)
	}
	clientConfig, _ := newConfig()
	clientConfig.ServerName = "localhost"
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	a.SetDeadline(time.Now().Add(10 * time.Second))
	b.SetDeadline(time.Now().Add(10 * time.Second))
	done := make(chan error)
	go func() { done <- tls.Server(b, serverConfig).Handshake() }()
	if err := errors.Join(tls.Client(a, clientConfig).Handshake(), <-done); err != nil {
		t.Errorf("%+v and %+v: %v", client, server, err)
	}
}

// During a renewal, each node may have the old or the new certificate, and the old or the new authority.
func TestRenewedCertificatesTrustOldOnes(t *testing.T) {
	for name, age := range map[string]time.Duration{"young authority": year - Soon/2, "old authority": caLife - Soon/2} {
		t.Run(name, func(t *testing.T) {
			dir, other := t.TempDir(), t.TempDir()
			mustMakeCerts(t, CertConfig{Dir: dir, Name: "client"}, age)
			mustMakeCerts(t, CertConfig{Dir: dir, Name: "node"}, year-Soon/2)
			mustMakeCerts(t, CertConfig{Dir: other, Name: "client"}, 0)
			both := append(filesIn(t, dir)["ca.pem"], filesIn(t, other)["ca.pem"]...)
			replace(t, filepath.Join(dir, "ca.pem"), both)
			old := copyOfDir(t, dir)
			renewed, err := RenewCerts(CertConfig{Dir: dir})
			if err != nil || (renewed[0].Name == "ca") != (name == "old authority") {
				t.Fatalf("%+v, %v", renewed, err)
			}
			if !bytes.HasSuffix(filesIn(t, dir)["ca.pem"], filesIn(t, other)["ca.pem"]) {
				t.Error("ca.pem has lost its second authority")
			}
			var states []TransportSecurity
			for _, certs := range []string{old, dir} {
				for _, ca := range []string{old, dir} {
					s := certsIn(old, "node") // the key is not copied again
					s.Cert, s.CA = certsIn(certs, "node").Cert, certsIn(ca, "node").CA
					states = append(states, s)
					own, _, err := s.ReadOwnCert()
					lasts := certs == dir && (ca == dir || name == "young authority")
					if left := time.Until(own.Expires); err != nil || (lasts && left < year-time.Hour) || (!lasts && left > Soon) {
						t.Errorf("%+v expires on %v, %v", s, own.Expires, err)
					}
				}
			}
			for _, client := range states {
				for _, server := range states {
					checkMutualTrust(t, client, server)
				}
			}
		})
	}
}

// The advice for an expired certificate works, also if the authority has expired, and nothing but the dates changes.
func TestRenewExpiredCertificates(t *testing.T) {
	dir := t.TempDir()
	made := mustMakeCerts(t, CertConfig{Dir: dir, Name: "shop", Rights: []string{"produce:shop-*"}}, 11*year)
	made = append(made, mustMakeCerts(t, CertConfig{Dir: dir, Name: "train", Roles: []string{"ps", "worker"}, Hosts: []string{"10.0.0.7"}, Life: 3 * year}, 11*year)...)
	train, before := certsIn(dir, "train"), filesIn(t, dir)
	if err := train.CheckOwnCert(time.Now(), nil, nil); err == nil || !strings.Contains(err.Error(), "certs --renew") {
		t.Fatal(err)
	}
	renewed, err := RenewCerts(CertConfig{Dir: dir})
	if err != nil || len(renewed) != len(made) {
		t.Fatalf("%+v, %v", renewed, err)
	}
	for i, life := range []time.Duration{caLife, year, 3 * year} {
		got := renewed[i]
		if (time.Until(got.Expires)-life).Abs() > time.Minute || !bytes.Equal(before[got.Key], filesIn(t, dir)[got.Key]) {
			t.Errorf("%+v has another key, or is not valid for %v", got, life)
		}
		got.Expires = made[i].Expires
		if !reflect.DeepEqual(got, made[i]) {
			t.Errorf("%+v was %+v", got, made[i])
		}
	}
	if _, err := RenewCerts(CertConfig{Dir: dir, Name: "train", Roles: []string{"worker", "ps"}, Hosts: []string{"ps1.example"}}); err != nil {
		t.Fatal(err)
	}
	if err := train.CheckOwnCert(time.Now(), []string{"10.0.0.7", "ps1.example"}, []string{"ps", "worker"}); err != nil {
		t.Error(err)
	}
}

func TestRefusedRenewalChangesNothing(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	mustMakeCerts(t, CertConfig{Dir: dir, Roles: []string{"admin", "worker"}}, 0)
	mustMakeCerts(t, CertConfig{Dir: other, Name: "client"}, 0)
	replace(t, filepath.Join(dir, "theirs.pem"), filesIn(t, other)["client.pem"])
	replace(t, filepath.Join(dir, "worker.pem"), []byte("cut off"))
	before := filesIn(t, dir)
	for says, cfg := range map[string]CertConfig{
		"worker.pem is damaged": {Dir: dir},
		"has no authority":      {Dir: t.TempDir()},
		"ps.pem cannot be read": {Dir: dir, Roles: []string{"admin", "ps"}},
		"theirs.pem is not":     {Dir: dir, Name: "theirs"},
		"other roles or rights": {Dir: dir, Name: "admin", Roles: []string{"trainer"}},
		`"a:80" is not a host`:  {Dir: dir, Name: "admin", Hosts: []string{"a:80"}},
	} {
		if _, err := RenewCerts(cfg); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
	}
	if !maps.EqualFunc(before, filesIn(t, dir), bytes.Equal) {
		t.Error("files have changed")
	}
	os.Remove(filepath.Join(dir, "worker.pem"))
	if renewed, err := RenewCerts(CertConfig{Dir: dir}); err != nil || len(renewed) != 1 || renewed[0].Name != "admin" {
		t.Errorf("only admin.pem is of this authority: %+v, %v", renewed, err)
	}
}
