package fleet

import (
	"crypto/rand"
	"encoding/hex"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// testCertificates runs a cluster of seven processes, each with a certificate for its single role. They must
// train to the same bits as one process without TLS. Meanwhile a worker is killed, and all certificates are rotated to
// another authority just by replacing files. Calls that a role or user is not allowed to make must be refused.
func testCertificates(t *testing.T) {
	testrun.SkipUnlessLong(t, "it runs seven processes through a change of certificates")
	file, rows := powerRows(t, 0, 2500)
	plain := newFleet(t)
	plain.start("stream")
	plain.produce("power", file, 2)
	plain.submit("power", "power", true)
	want := plain.finished("power")
	plain.stop()

	f := newFleet(t)
	f.makeCertificates()
	next := filepath.Join(f.dir, "next")
	if _, err := f.bin.Run(t.Context(), "certs", "--dir", next); err != nil {
		t.Fatal(err)
	}
	f.startSeven(2)
	f.commandNode = "trainer"
	f.produce("power", file, 2)
	f.submit("power", "power", true)
	f.trained("power", rows/5)
	f.nodes["worker1"].Kill()
	f.trained("power", rows/4)

	// While the job runs, first trust both authorities, and then switch to the second authority's certificates.
	replace := func(name string, from ...string) {
		t.Helper()
		var all []byte
		for _, file := range from {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, b...)
		}
		to := filepath.Join(f.certs, name)
		if err := os.WriteFile(to+".new", all, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(to+".new", to); err != nil {
			t.Fatal(err)
		}
	}
	replace("ca.pem", filepath.Join(f.certs, "ca.pem"), filepath.Join(next, "ca.pem"))
	// A node of the second authority can join once the other nodes have reloaded their files.
	names, err := os.ReadDir(next)
	if err != nil {
		t.Fatal(err)
	}
	for _, keys := range []bool{true, false} {
		for _, n := range names {
			if !strings.HasPrefix(n.Name(), "ca") && strings.HasSuffix(n.Name(), "-key.pem") == keys {
				replace(n.Name(), filepath.Join(next, n.Name()))
			}
		}
	}
	f.start("worker3", "worker")
	st := f.finished("power")
	if st.Digest != want.Digest || st.Examples != int64(rows) {
		t.Errorf("digest %s of %d examples; one process in plain text: %s of %d", st.Digest, st.Examples, want.Digest, want.Examples)
	}
	f.refusals()
	f.checkPageOfReplica()
	f.names = slices.DeleteFunc(f.names, func(n string) bool { return n == "worker1" })
	f.stop()
}

// refusals checks the calls that a cluster with certificates must refuse.
func (f *fleet) refusals() {
	f.t.Helper()
	trainer, worker, serving := f.nodes["trainer"].rpc, f.nodes["worker2"].rpc, f.nodes["serving"]
	with := func(role string, args ...string) []string { return append(args, f.certFlags(role)...) }
	for name, c := range map[string]struct {
		args []string
		text string
	}{
		"a client asks for jobs":    {with("client", "jobs", "--server", trainer), "caller's is for client"},
		"a worker cancels":          {with("worker", "job", "power", "cancel", "--server", trainer), "caller's is for worker"},
		"serving promotes":          {with("serving", "promote", "power@1", "--why", "x", "--server", trainer), "caller's is for serving"},
		"a worker passes commands":  {with("admin", "jobs", "--server", worker), "may not pass commands on"},
		"serving adds rows":         {with("serving", "produce", "more", os.DevNull, "--format", "csv", "--stream-url", f.streamURL()), ""},
		"a client reads the stream": {with("client", "produce", "power", os.DevNull, "--format", "csv", "--stream-url", f.streamURL()), "does not let this certificate"},
		"a worker predicts":         {with("worker", "predict", "power", "--row", "period=1", "--serving", serving.Info().GRPC), "caller's is for worker"},
	} {
		err := f.runJSON(nil, c.args...)
		if err == nil || !strings.Contains(err.Error(), c.text) {
			f.t.Errorf("%s: %v, want %q", name, err, c.text)
		}
	}
	if err := f.runJSON(nil, with("client", "predict", "power", "--row", "period=1", "--serving", serving.Info().GRPC)...); err != nil && strings.Contains(err.Error(), "denied") {
		f.t.Errorf("a client may not predict: %v", err)
	}
}

// checkPageOfReplica checks that a replica, which may not ask the trainer, does not report it as down.
func (f *fleet) checkPageOfReplica() {
	f.t.Helper()
	resp, err := f.httpsClient("admin").Get("https://" + f.nodes["serving"].Info().HTTP + "/page/state")
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	state, err := io.ReadAll(resp.Body)
	if err != nil || strings.Contains(string(state), "No trainer") || !strings.Contains(string(state), "page of a node with role trainer") {
		f.t.Errorf("the replica's page: %s, %v", state, err)
	}
}

// makeCertificates gives the fleet's nodes the certificates and the gossip key of docs/cluster/access.md#certificates.
func (f *fleet) makeCertificates() {
	f.certs = filepath.Join(f.dir, "certs")
	if _, err := f.bin.Run(f.t.Context(), "certs", "--dir", f.certs); err != nil {
		f.t.Fatal(err)
	}
	key := make([]byte, 32)
	if _, err := rand.Read(key); err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(f.certs, "gossip.key"), []byte(hex.EncodeToString(key)), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// httpsClient returns a client with the named certificate.
func (f *fleet) httpsClient(certificate string) *http.Client {
	config, err := f.security(certificate).ClientTLS()
	if err != nil {
		f.t.Fatal(err)
	}
	cfg, err := config()
	if err != nil {
		f.t.Fatal(err)
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: cfg}}
	f.t.Cleanup(client.CloseIdleConnections)
	return client
}
