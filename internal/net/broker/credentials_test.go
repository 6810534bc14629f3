package broker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// outside starts an external NATS server and returns its address.
func outside(t *testing.T, opts server.Options) string {
	t.Helper()
	opts.Host, opts.Port, opts.NoSigs = "127.0.0.1", server.RANDOM_PORT, true
	srv, err := server.NewServer(&opts)
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(10 * time.Second) {
		t.Fatal("the server does not start")
	}
	return srv.Addr().String()
}

// identity creates an NKey pair, as the nk tool does.
func identity(t *testing.T, make func() (nkeys.KeyPair, error)) (kp nkeys.KeyPair, public string, seed []byte) {
	t.Helper()
	kp, err := make()
	if err != nil {
		t.Fatal(err)
	}
	public, perr := kp.PublicKey()
	seed, serr := kp.Seed()
	if err := errors.Join(perr, serr); err != nil {
		t.Fatal(err)
	}
	return kp, public, seed
}

// signed starts a server in operator (JWT) mode, and returns its address and the contents of a user's credentials file.
func signed(t *testing.T) (addr string, creds []byte) {
	t.Helper()
	operator, opub, _ := identity(t, nkeys.CreateOperator)
	account, apub, _ := identity(t, nkeys.CreateAccount)
	_, upub, seed := identity(t, nkeys.CreateUser)
	oc := jwt.NewOperatorClaims(opub)
	ac, err := jwt.NewAccountClaims(apub).Encode(operator)
	if err != nil {
		t.Fatal(err)
	}
	uc, err := jwt.NewUserClaims(upub).Encode(account)
	if err != nil {
		t.Fatal(err)
	}
	known := &server.MemAccResolver{}
	if err := known.Store(apub, ac); err != nil {
		t.Fatal(err)
	}
	if creds, err = jwt.FormatUserConfig(uc, seed); err != nil {
		t.Fatal(err)
	}
	return outside(t, server.Options{TrustedOperators: []*jwt.OperatorClaims{oc}, AccountResolver: known}), creds
}

// TestAccess tries each NATS authentication method with correct, wrong and missing credentials.
func TestAccess(t *testing.T) {
	dir := t.TempDir()
	file := func(name string, text []byte) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	_, pub, seed := identity(t, nkeys.CreateUser)
	_, _, other := identity(t, nkeys.CreateUser)
	byUser := outside(t, server.Options{Username: "u", Password: "p@ss"})
	byToken := outside(t, server.Options{Authorization: "t0ken"})
	byKey := outside(t, server.Options{Nkeys: []*server.NkeyUser{{Nkey: pub}}})
	byCreds, creds := signed(t)
	_, stranger := signed(t)
	bad := file("bad", []byte("wrong-secret"))
	for name, c := range map[string]struct {
		addr         string
		right, wrong Access
	}{
		"password":    {byUser, Access{User: "u", PasswordFile: file("pass", []byte("p@ss\n"))}, Access{User: "u", PasswordFile: bad}},
		"token":       {byToken, Access{TokenFile: file("token", []byte("t0ken"))}, Access{TokenFile: bad}},
		"nkey":        {byKey, Access{NKeyFile: file("seed", seed)}, Access{NKeyFile: file("other", other)}},
		"credentials": {byCreds, Access{Credentials: file("creds", creds)}, Access{Credentials: file("stranger", stranger)}},
	} {
		t.Run(name, func(t *testing.T) {
			// Dial succeeds if just one of several addresses is reachable.
			nc, err := Dial(t.Context(), "127.0.0.1:1,"+c.addr, DialConfig{Access: c.right, ReconnectWait: time.Millisecond})
			if err != nil {
				t.Fatal(err)
			}
			nc.Close()
			for _, a := range []Access{c.wrong, {}} {
				nc, err := Dial(t.Context(), c.addr, DialConfig{Access: a})
				if !errors.Is(err, tidemill.ErrDenied) || strings.Contains(err.Error(), "wrong-secret") {
					t.Errorf("signed in as %+v: %v", a, err)
				}
				if err == nil {
					nc.Close()
				}
			}
		})
	}
	nc, err := Dial(t.Context(), "nats://u:p%40ss@"+byUser, DialConfig{})
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
}

// TestAccessTLS connects to a server with a private CA, with and without a client certificate.
func TestAccessTLS(t *testing.T) {
	dir := t.TempDir()
	if _, err := rpc.MakeCerts(rpc.CertConfig{Dir: dir, Hosts: []string{"127.0.0.1"}}); err != nil {
		t.Fatal(err)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	for _, shown := range []bool{false, true} {
		cfg, err := server.GenTLSConfig(&server.TLSConfigOpts{CertFile: file("node.pem"), KeyFile: file("node-key.pem"), CaFile: file("ca.pem"), Verify: shown})
		if err != nil {
			t.Fatal(err)
		}
		addr := outside(t, server.Options{Username: "u", Password: "p", TLS: true, TLSVerify: shown, TLSTimeout: 5, TLSConfig: cfg})
		a := AccessTLS{CA: file("ca.pem")}
		if shown {
			a.Cert, a.Key = file("node.pem"), file("node-key.pem")
		}
		nc, err := Dial(t.Context(), "u:p@"+addr, DialConfig{Access: Access{TLS: a}})
		if err != nil {
			t.Fatalf("with a certificate %v: %v", shown, err)
		}
		nc.Close()
		_, err = Dial(t.Context(), "u:p@"+addr, DialConfig{})
		if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "--stream-tls-ca") {
			t.Errorf("a strange authority: %v", err)
		}
	}
	if _, err := Dial(t.Context(), "h", DialConfig{Access: Access{TLS: AccessTLS{Cert: file("node.pem")}}}); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a certificate without its key: %v", err)
	}
}

// TestAddress checks that neither the returned URLs nor error messages contain secrets.
func TestAddress(t *testing.T) {
	shown, a, err := ParseAddresses(" u:secret@h1:4222, nats://u:secret@h2:4222", Access{})
	if err != nil || shown != "nats://h1:4222,nats://h2:4222" || a != (Access{User: "u", Password: "secret"}) {
		t.Errorf("%q %+v %v", shown, a, err)
	}
	for _, c := range []struct {
		addresses string
		a         Access
	}{
		{"", Access{}}, {",", Access{}}, {"nats://u:sec/ret@h:4222", Access{}}, {"u:secret@h1,v:secret@h2", Access{}}, {"u:secret@h1", Access{User: "v"}},
	} {
		if _, _, err := ParseAddresses(c.addresses, c.a); !errors.Is(err, tidemill.ErrInvalid) || strings.Contains(err.Error(), "sec") {
			t.Errorf("%q: %v", c.addresses, err)
		}
	}
}

// TestAccessKept checks that stored credentials can be read back by their owner, and by no other user.
func TestAccessKept(t *testing.T) {
	dir := t.TempDir()
	want := Access{User: "u", Password: "secret"}
	if err := WriteCredentials(dir, want); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadCredentials(dir); err != nil || got != want {
		t.Errorf("read %+v: %v", got, err)
	}
	st, err := os.Stat(filepath.Join(dir, accessName))
	if err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("its mode is %v: %v", st.Mode(), err)
	}
	if err := WriteCredentials(dir, Access{}); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadCredentials(dir); err != nil || got != (Access{}) {
		t.Errorf("read %+v: %v", got, err)
	}
}
