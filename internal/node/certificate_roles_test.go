package node

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
	"github.com/tidemill/tidemill/serving"
)

// probes reports whether a gRPC method is a health check. Health checks are public over gRPC, as they are over HTTP.
func probes(method string) bool {
	return strings.HasPrefix(method, "/grpc.health.v1.Health/") || slices.Contains([]string{"/inference.GRPCInferenceService/ServerLive", "/inference.GRPCInferenceService/ServerReady"}, method)
}

// methods lists every method of every service that is linked into this program.
func methods() []string {
	var all []string
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				all = append(all, "/"+string(s.FullName())+"/"+string(s.Methods().Get(j).Name()))
			}
		}
		return true
	})
	slices.Sort(all)
	return all
}

// foreign lists the prefixes of gRPC services that libraries link in but that no node registers.
var foreign = []string{"/grpc.channelz.", "/grpc.lookup.", "/google."}

// Every gRPC method has a rule, and every rule belongs to a method.
func TestEveryMethodHasARule(t *testing.T) {
	n := &Node{cfg: Config{Security: secured("x", "node")}}
	rules := map[string][]string{}
	for _, p := range []rpc.RolePolicy{n.rolesByMethod(), n.rolesByPredictionMethod()} {
		for m, roles := range p.Allow {
			if _, twice := rules[m]; twice {
				t.Errorf("%s has two rules", m)
			}
			rules[m] = roles
		}
	}
	for _, m := range methods() {
		if slices.ContainsFunc(foreign, func(f string) bool { return strings.HasPrefix(m, f) }) {
			continue
		}
		roles, ok := rules[m]
		if !ok || len(roles) == 0 {
			t.Errorf("%s has no rule; add its entry to authorization_table.go", m)
		}
		for _, r := range roles {
			if !slices.Contains(rpc.Roles(), r) && !(r == rpc.Anyone && probes(m)) {
				t.Errorf("%s is allowed to %q, which no certificate names", m, r)
			}
		}
		delete(rules, m)
	}
	for m := range rules {
		t.Errorf("there is a rule for %s, and no such method", m)
	}
}

// The test checks invariants that the authorization policy must keep however its rules change.
func TestLawsOfThePolicy(t *testing.T) {
	n := &Node{cfg: Config{Security: secured("x", "node")}}
	between, predictions := n.rolesByMethod().Allow, n.rolesByPredictionMethod().Allow
	only := map[string][]string{
		"/tidemill.judge.v1.Judge/Promote":  {rpc.RoleAdmin, RoleTrainer}, // a worker may not publish versions
		"/tidemill.ps.v1.PS/Push":           {RoleWorker},                 // a replica may not push gradients
		"/tidemill.ps.v1.PS/Fence":          {RoleWorker},
		"/tidemill.ps.v1.PS/Adopt":          {RoleTrainer}, // only a trainer assigns shards
		"/tidemill.ps.v1.PS/Copy":           {RolePS},      // only other parameter servers may copy whole shards
		"/tidemill.trainer.v1.Trainer/Link": {RoleWorker},
		"/tidemill.store.v1.Store/Put":      {RolePS, RoleTrainer, RoleStream}, // role stream may write only the cluster's name and segments
		"/tidemill.store.v1.Store/Delete":   {RoleTrainer, RoleStream},
	}
	for m, want := range only {
		for _, r := range between[m] {
			if !slices.Contains(want, r) {
				t.Errorf("%s is allowed to %s", m, r)
			}
		}
	}
	for m, roles := range between {
		if slices.Contains(roles, rpc.RoleClient) || slices.Contains(roles, rpc.Anyone) {
			t.Errorf("%s is allowed to %v", m, roles)
		}
	}
	for m, roles := range predictions {
		if slices.Contains(roles, rpc.Anyone) && !probes(m) {
			t.Errorf("%s is allowed to anyone, without --open-predictions", m)
		}
	}
	blob := func(role, name string) bool {
		return slices.Contains(blobWriterRoles(name), role)
	}
	for name, ps := range map[string]bool{
		"jobs/j/snapshot/000000003/g2-e5-a1-m-table-0.arrow": true,
		"jobs/j/snapshot/000000003/manifest.json":            false,
		"jobs/j/snapshot/manifest.json":                      false,
		"models/m/champion/000000003.json":                   false,
		"models/m/version/000000003/version.json":            false,
		"jobs/j/snapshot/../../../models/m/champion/1.json":  false,
	} {
		if blob(RolePS, name) != ps || !blob(RoleTrainer, name) || blob(RoleWorker, name) || blob(RoleServing, name) || blob(RoleStream, name) {
			t.Errorf("%s may be written by %v", name, blobWriterRoles(name))
		}
	}
	if !blob(RoleStream, clusterBlob) || blob(RolePS, clusterBlob) {
		t.Errorf("the cluster's name may be written by %v", blobWriterRoles(clusterBlob))
	}
}

func TestWhoReadsBlobs(t *testing.T) {
	for name, worker := range map[string]bool{
		"graphs/00ff.graph":                            true,
		"graphs/00ff-1.graph":                          true,
		"graphs/00ff.taken":                            true,
		"graphs/../jobs/j/snapshot/1/m.graph":          false,
		"graphs/a/b.graph":                             false,
		"jobs/j/snapshot/000000003/manifest.json":      false,
		"models/m/version/000000003/abc-tensors.arrow": false,
	} {
		who := blobReaderRoles(name)
		if slices.Contains(who, RoleStream) || slices.Contains(who, RoleWorker) != worker || !slices.Contains(who, RoleServing) || !slices.Contains(who, rpc.RoleAdmin) || slices.Contains(who, rpc.RoleClient) {
			t.Errorf("%s may be read by %v", name, who)
		}
	}
}

// call calls a method with an empty message and returns its error. An authorized call may still fail for other reasons.
func call(t *testing.T, conn *grpc.ClientConn, method string) error {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err != nil {
		return err
	}
	if err := s.SendMsg(&emptypb.Empty{}); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := s.CloseSend(); err != nil {
		return err
	}
	return s.RecvMsg(&emptypb.Empty{})
}

// TestWhoMayCallWhat calls every method on every server of a cluster with a node for each
// role: without a certificate, with one of another authority, and with one of each role.
func TestWhoMayCallWhat(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it calls every method of five nodes with every certificate")
	t.Parallel()
	dir, other := t.TempDir(), t.TempDir()
	for _, d := range []string{dir, other} {
		if _, err := rpc.MakeCerts(rpc.CertConfig{Dir: d}); err != nil {
			t.Fatal(err)
		}
	}
	nodes := map[string]*Node{}
	for _, role := range []string{RoleStream, RoleTrainer, RolePS, RoleWorker, RoleServing} {
		cfg := localConfig(t, role)
		cfg.Security, cfg.GossipKey = secured(dir, role), []byte("0123456789abcdef")
		if role != RoleStream {
			cfg.Join = []string{nodes[RoleStream].Info().Gossip}
		}
		nodes[role], _ = start(t, cfg)
	}
	served := map[string]int{}
	for of, n := range nodes {
		servers := map[string]rpc.RolePolicy{n.Info().RPC: n.rolesByMethod()}
		if n.Info().GRPC != "" {
			servers[n.Info().GRPC] = n.rolesByPredictionMethod()
		}
		for addr, policy := range servers {
			dial := func(sec rpc.TransportSecurity) *grpc.ClientConn {
				creds, err := sec.ClientCredentials()
				if err != nil {
					t.Fatal(err)
				}
				conn, err := rpc.Dial(addr, rpc.ClientConfig{Credentials: creds})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { conn.Close() })
				return conn
			}
			open := addr == n.Info().GRPC // on the prediction port, TLS admits clients without a certificate, and the policy refuses them
			strangers := map[string]*grpc.ClientConn{
				"no certificate": dial(rpc.TransportSecurity{CA: secured(dir, "ca").CA}),
				"plain text":     dial(rpc.TransportSecurity{}),
			}
			foreigner := secured(other, RoleWorker)
			foreigner.CA = secured(dir, "ca").CA
			strangers["another authority's"] = dial(foreigner)
			conns := map[string]*grpc.ClientConn{}
			for _, role := range rpc.Roles() {
				conns[role] = dial(secured(dir, role))
			}
			for _, m := range methods() {
				who, there := policy.Allow[m]
				var admitted []string
				for _, role := range rpc.Roles() {
					err := call(t, conns[role], m)
					if err != nil && strings.Contains(err.Error(), "give --server of") {
						err = nil // the policy allowed the call, but this node may not forward it to the leader or the stream
					}
					if errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s of %s, asked by %s, is not answered", m, of, role)
					}
					switch denied := errors.Is(err, tidemill.ErrDenied); {
					case status.Code(err) == codes.Unimplemented && strings.Contains(err.Error(), "unknown service"):
						continue
					case there && denied == (slices.Contains(who, role) || slices.Contains(who, rpc.Anyone)):
						t.Errorf("%s of %s, asked by %s: %v; allowed are %v", m, of, role, err, who)
					case !there && !denied:
						t.Errorf("%s of %s has no rule, asked by %s: %v", m, of, role, err)
					case denied && (status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), m) || !strings.Contains(err.Error(), role)):
						t.Errorf("the refusal of %s to %s does not name both: %v", m, role, err)
					case !denied:
						admitted = append(admitted, role)
					}
				}
				if len(admitted) == 0 {
					continue // this server does not offer the method
				}
				served[m]++
				for name, conn := range strangers {
					err := call(t, conn, m)
					want := tidemill.ErrUnavailable // the TLS handshake fails
					if open && name == "no certificate" {
						want = tidemill.ErrDenied
						if slices.Contains(who, rpc.Anyone) {
							want = nil
						}
					}
					if !errors.Is(err, want) {
						t.Errorf("%s of %s, with %s: %v, want %v", m, of, name, err, want)
					}
				}
			}
		}
	}
	for _, m := range methods() {
		if !slices.ContainsFunc(foreign, func(f string) bool { return strings.HasPrefix(m, f) }) && served[m] == 0 {
			t.Errorf("%s was served by nobody", m)
		}
	}
	t.Logf("%d methods, served %v", len(served), served)
	testHTTP(t, dir, nodes)
}

// routes lists every HTTP route of a node, with the roles that may use it.
func routes(n *Node) map[[2]string][]string {
	clients, admins := []string{rpc.RoleClient, rpc.RoleAdmin}, []string{rpc.RoleAdmin, RoleTrainer}
	all := map[[2]string][]string{
		{http.MethodGet, "/metrics"}:         rpc.Roles(),
		{http.MethodGet, "/"}:                append(clients, RoleTrainer),
		{http.MethodGet, "/page/state"}:      append(clients, RoleTrainer),
		{http.MethodGet, "/page/script.js"}:  append(clients, RoleTrainer),
		{http.MethodGet, "/page/versions/m"}: admins,
		{http.MethodGet, "/page/charts/m"}:   admins,
		{http.MethodGet, "/page/matters/m"}:  admins,
		{http.MethodGet, "/page/curves/m"}:   admins,
		{http.MethodGet, "/page/series/m"}:   admins,
		{http.MethodGet, "/page/drift/m"}:    admins,
	}
	if !n.cfg.hasRole(RoleServing) {
		return all
	}
	all[[2]string{http.MethodGet, "/no/such/route"}] = clients
	fill := strings.NewReplacer("{model}", "m", "{version}", "1", "{label}", "champion", "{verb}", "predict")
	for _, p := range predictionProtocols(n.serving) {
		for _, r := range p.Routes {
			if r.Path == "/" {
				continue // a client that accepts HTML gets the web page at this path
			}
			who := clients
			if r.Verb == serving.Probe {
				who = append(rpc.Roles(), "ca")
			}
			all[[2]string{r.Method, fill.Replace(r.Path)}] = who
		}
	}
	return all
}

// testHTTP checks that HTTP routes follow the same rules as gRPC on every node: only probes are answered without a
// certificate.
func testHTTP(t *testing.T, dir string, nodes map[string]*Node) {
	tried := 0
	for of, n := range nodes {
		for _, role := range append(rpc.Roles(), "ca") {
			sec := secured(dir, role)
			if role == "ca" {
				sec.Cert, sec.Key = "", ""
			}
			config, err := sec.ClientTLS()
			if err != nil {
				t.Fatal(err)
			}
			cfg, err := config()
			if err != nil {
				t.Fatal(err)
			}
			client := &http.Client{Transport: &http.Transport{TLSClientConfig: cfg}, Timeout: time.Minute}
			for route, who := range routes(n) {
				if of != RoleServing && role != "ca" && role != rpc.RoleAdmin {
					continue // all nodes share the rules, so only the serving node is tested with every role
				}
				req, err := http.NewRequest(route[0], "https://"+n.Info().HTTP+route[1], nil)
				if err != nil {
					t.Fatal(err)
				}
				resp, err := client.Do(req)
				if err != nil {
					t.Errorf("%v of %s by %s: %v", route, of, role, err)
					continue
				}
				resp.Body.Close()
				tried++
				if (resp.StatusCode == http.StatusForbidden) == slices.Contains(who, role) {
					t.Errorf("%v of %s by %s: %s", route, of, role, resp.Status)
				}
			}
			client.CloseIdleConnections()
		}
	}
	t.Logf("%d requests over HTTP", tried)
	tls, err := rpc.TransportSecurity{CA: secured(dir, "ca").CA}.ClientTLS()
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := tls()
	if err != nil {
		t.Fatal(err)
	}
	// Make a single attempt, because broker.Dial would retry until its context ends.
	if nc, err := nats.Connect(nodes[RoleStream].Info().Stream, nats.Secure(cfg), nats.Timeout(patience)); err == nil {
		nc.Close()
		t.Error("the stream lets in who has no certificate")
	}
}

// Segments hold rows, which a parameter server may neither read nor write.
func TestRolesForSegments(t *testing.T) {
	name := segment.Folder("t", "identity", 0) + segment.ID{After: 1}.String()
	for _, spelling := range []string{name, "/" + name, "jobs/../" + name} {
		if who := slices.Concat(blobReaderRoles(spelling), blobWriterRoles(spelling)); slices.Contains(who, RolePS) {
			t.Errorf("%s is open to %v", spelling, who)
		}
	}
	if !slices.Contains(blobReaderRoles(name), RoleStream) || !slices.Contains(blobWriterRoles(name), RoleStream) {
		t.Error("the stream's node cannot keep its segments")
	}
}
