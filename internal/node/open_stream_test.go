package node

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// streamAs connects to a stream with a certificate.
func streamAs(t *testing.T, url string, sec rpc.TransportSecurity) (*nats.Conn, error) {
	t.Helper()
	config, err := sec.ClientTLS(RoleStream)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	nc, err := broker.Dial(ctx, url, broker.DialConfig{TLS: config})
	if err == nil {
		t.Cleanup(nc.Close)
	}
	return nc, err
}

// TestWhoMayWriteToTheStream checks the publish permission of each certificate role on each kind of subject.
func TestWhoMayWriteToTheStream(t *testing.T) {
	dir := t.TempDir()
	if _, err := rpc.MakeCerts(rpc.CertConfig{Dir: dir}); err != nil {
		t.Fatal(err)
	}
	cfg := localConfig(t, RoleStream)
	cfg.Security, cfg.GossipKey = secured(dir, RoleStream), []byte("0123456789abcdef")
	n, _ := start(t, cfg)
	url := n.Info().Stream

	if _, err := streamAs(t, url, secured(dir, rpc.RoleClient)); !errors.Is(err, tidemill.ErrDenied) {
		t.Errorf("a client came in: %v", err)
	}
	all := []string{RoleStream, RoleWorker, RolePS, RoleTrainer, RoleServing, rpc.RoleAdmin}
	rulers, readers := []string{RoleStream, RoleTrainer}, []string{RoleStream, RoleTrainer, RoleWorker, RoleServing, rpc.RoleAdmin}
	makers := []string{RoleStream, RoleTrainer, rpc.RoleAdmin}
	nodes := []string{RoleStream, RoleWorker, RolePS, RoleTrainer, RoleServing}
	publish := map[string][]string{
		"$KV.TIDEMILL_RECORDS.jobs.x":                    rulers, // subject of a job record
		"$KV.TIDEMILL_SESSIONS.leader":                   rulers,
		"$KV.TIDEMILL_SESSIONS.members.x":                nodes,
		"$KV.TIDEMILL_TOPICS.t.x":                        makers,
		"tm.x.identity.0.-":                              makers, // subject of a topic's rows
		"$JS.API.STREAM.CREATE.TIDEMILL_x_0":             makers,
		"$JS.API.STREAM.DELETE.TIDEMILL_x_0":             makers,
		"$JS.API.STREAM.PURGE.TIDEMILL_x_0":              makers,
		"$JS.API.STREAM.DELETE.KV_TIDEMILL_RECORDS":      rulers,
		"$JS.API.STREAM.UPDATE.KV_TIDEMILL_SESSIONS":     rulers,
		"$JS.API.STREAM.MSG.DELETE.KV_TIDEMILL_RECORDS":  {RoleStream},
		"$JS.API.STREAM.MSG.GET.TIDEMILL_x_0":            readers,
		"$JS.API.CONSUMER.CREATE.TIDEMILL_x_0.y":         readers,
		"$JS.API.STREAM.MSG.GET.KV_TIDEMILL_RECORDS":     all,
		"$JS.API.CONSUMER.CREATE.KV_TIDEMILL_SESSIONS.y": all,
		"$JS.API.STREAM.INFO.KV_TIDEMILL_SESSIONS":       all,
		"$SYS.REQ.SERVER.PING":                           {RoleStream},
		"anything":                                       {RoleStream},
	}
	subscribe := map[string][]string{"_INBOX.x": all, "tm.>": {RoleStream}, "$KV.>": {RoleStream}}
	for _, role := range all {
		// Each check uses its own connection, because a refusal shows up only as a connection's last error.
		refused := func(ask func(*nats.Conn) error) bool {
			nc, err := streamAs(t, url, secured(dir, role))
			if err != nil {
				t.Fatalf("%s: %v", role, err)
			}
			defer nc.Close()
			if err := ask(nc); err != nil {
				t.Fatal(err)
			}
			// The server sends the refusal before it answers the ping.
			if err := nc.FlushTimeout(time.Minute); err != nil {
				t.Fatal(err)
			}
			return nc.LastError() != nil && strings.Contains(strings.ToLower(nc.LastError().Error()), "permissions violation")
		}
		for subject, who := range publish {
			// The request has no reply subject and no body, so it has no effect if it is permitted.
			if got := refused(func(nc *nats.Conn) error { return nc.Publish(subject, nil) }); got == slices.Contains(who, role) {
				t.Errorf("%s publishes to %s: refused %v", role, subject, got)
			}
		}
		for subject, who := range subscribe {
			got := refused(func(nc *nats.Conn) error { _, err := nc.SubscribeSync(subject); return err })
			if got == slices.Contains(who, role) {
				t.Errorf("%s subscribes to %s: refused %v", role, subject, got)
			}
		}
	}
}

// A reconnect to the stream uses the current certificate files on both sides, even after the certificate authority was
// replaced.
func TestStreamTakesNewCertificates(t *testing.T) {
	t.Parallel()
	first, second, live := t.TempDir(), t.TempDir(), t.TempDir()
	for _, d := range []string{first, second} {
		if _, err := rpc.MakeCerts(rpc.CertConfig{Dir: d}); err != nil {
			t.Fatal(err)
		}
	}
	put := func(to string, from ...string) {
		t.Helper()
		var all []byte
		for _, f := range from {
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, b...)
		}
		to = filepath.Join(live, to)
		if err := errors.Join(os.WriteFile(to+".new", all, 0o600), os.Rename(to+".new", to)); err != nil {
			t.Fatal(err)
		}
	}
	install := func(dir string) {
		for _, name := range []string{RoleStream, RoleWorker} {
			put(name+"-key.pem", secured(dir, name).Key)
			put(name+".pem", secured(dir, name).Cert)
		}
	}
	put("ca.pem", secured(first, "ca").CA)
	install(first)
	tls, err := secured(live, RoleStream).ServerTLS(rpc.RequireClientCerts)
	if err != nil {
		t.Fatal(err)
	}
	b, err := broker.Start(broker.Config{Dir: filepath.Join(t.TempDir(), "stream"), Listen: "127.0.0.1:0", TLS: tls, Allow: natsPermissionsForCert})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	nc, err := streamAs(t, b.URL(), secured(live, RoleWorker))
	if err != nil {
		t.Fatal(err)
	}
	// shown waits until the client has reconnected to a server that presents the certificate from dir.
	shown := func(dir string) {
		t.Helper()
		want, ok, err := secured(dir, RoleStream).ReadOwnCert()
		if err != nil || !ok {
			t.Fatal(err)
		}
		end := time.Now().Add(patience)
		for {
			changed := nc.StatusChanged(nats.CONNECTED)
			if err := nc.ForceReconnect(); err != nil {
				t.Fatal(err)
			}
			select {
			case <-changed:
			case <-time.After(time.Until(end)):
				t.Fatal("the connection is not made again")
			}
			nc.RemoveStatusListener(changed)
			if state, err := nc.TLSConnectionState(); err == nil && nc.FlushTimeout(time.Minute) == nil &&
				bytes.Equal(state.PeerCertificates[0].Raw, want.Raw) {
				return
			}
			if time.Now().After(end) {
				t.Fatal("the server goes on showing its old certificate")
			}
		}
	}
	shown(first)
	put("ca.pem", secured(first, "ca").CA, secured(second, "ca").CA)
	// Certificates from the second authority work only once both sides trust both authorities.
	for _, sec := range []rpc.TransportSecurity{secured(live, RoleWorker)} {
		sec.Cert, sec.Key = secured(second, RoleWorker).Cert, secured(second, RoleWorker).Key
		if _, err := streamAs(t, b.URL(), sec); err != nil {
			t.Fatal(err)
		}
	}
	install(second)
	shown(second)
	put("ca.pem", secured(second, "ca").CA)
	shown(second)
}

func TestToldStream(t *testing.T) {
	for addresses, want := range map[string]string{
		"": "", "nats://h:1": "h:1", "nats://h1,nats://h2:4": "h1:4222", "tls://[::1]:7": "[::1]:7",
	} {
		if got := gossipStreamAddress(addresses); got != want {
			t.Errorf("%q: others are told %q", addresses, got)
		}
	}
}
