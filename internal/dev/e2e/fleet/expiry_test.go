package fleet

import (
	"io"
	"net/http"
	"testing"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// A client keeps a connection to each port open, and uses it. None works after the client's certificate has expired.
func TestRightsEndWithTheCertificate(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it waits for a certificate to expire")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f := newFleet(t)
	f.makeCertificates()
	at := f.start("stream").Info()
	_, err := rpc.MakeCerts(rpc.CertConfig{Dir: f.certs, Name: "brief", Roles: []string{rpc.RoleAdmin}, Life: 8 * time.Second})
	must(err)

	works := map[string]func() bool{}
	for name, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2": true} {
		client := f.httpsClient("brief")
		client.Transport.(*http.Transport).ForceAttemptHTTP2 = http2
		works[name] = func() bool {
			resp, err := client.Get("https://" + at.HTTP + "/v1/models")
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			io.Copy(io.Discard, resp.Body)
			return resp.StatusCode == http.StatusOK
		}
	}
	for name, address := range map[string]string{"gRPC": at.GRPC, "RPC": at.RPC} {
		credentials, err := f.security("brief").ClientCredentials()
		must(err)
		conn, err := rpc.Dial(address, rpc.ClientConfig{Credentials: credentials})
		must(err)
		defer conn.Close()
		conn.Connect()
		works[name] = func() bool { return conn.GetState() == connectivity.Ready }
	}
	config, err := f.security("brief").ClientTLS()
	must(err)
	nc, err := broker.Dial(t.Context(), at.Stream, broker.DialConfig{TLS: config})
	must(err)
	defer nc.Close()
	works["the stream"] = nc.IsConnected

	for name, try := range works {
		proctest.Until(t, waitTimeout, "a connection over "+name, try)
	}
	for end := time.Now().Add(time.Minute); len(works) > 0; <-time.After(100 * time.Millisecond) {
		for name, try := range works {
			if !try() {
				delete(works, name)
			} else if time.Now().After(end) {
				t.Fatalf("the connection over %s still works", name)
			}
		}
	}
}
