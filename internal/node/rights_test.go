package node

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
	"github.com/tidemill/tidemill/serving/servingpb"
)

// everythingOn returns a set of rights that allows every verb on the names that match pattern.
func everythingOn(pattern string) (s rights.Set) {
	for _, verb := range rights.AllVerbs() {
		s = append(s, rights.Right{Verb: verb, Pattern: pattern})
	}
	return s
}

// naming returns a request for a method in which every name field is set to name.
func naming(t *testing.T, method, name string) proto.Message {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
	if err != nil {
		t.Fatal(err)
	}
	typ, err := protoregistry.GlobalTypes.FindMessageByName(d.(protoreflect.MethodDescriptor).Input().FullName())
	if err != nil {
		t.Fatal(err)
	}
	m := typ.New()
	for _, field := range []protoreflect.Name{"job", "model", "topic", "name"} {
		if f := m.Descriptor().Fields().ByName(field); f != nil {
			m.Set(f, protoreflect.ValueOfString(name))
		}
	}
	switch m := m.Interface().(type) {
	case *topicspb.Rows:
		m.Input = &topicspb.Input{Topic: name}
	case *trainerpb.SubmitRequest:
		m.Yaml = []byte("{model: " + name + ", stream: {topic: " + name + "}, label: {column: y}}")
	}
	return m.Interface()
}

// A caller with rights to a name pattern may call a gRPC method for names that match the pattern, and for no others.
// The right to view is not enough for a method that changes state. The test covers every method that rights can allow.
func TestEveryNeedChecksItsName(t *testing.T) {
	nameless := map[string]bool{"List": true, "Needs": true, "Upload": true}
	for method, e := range callTable {
		if !strings.HasPrefix(method, "/") || e.need == nil {
			continue
		}
		need := func(s rights.Set, m any) error { return (&callRightsChecker{rights: s, method: method}).Request(m) }
		if err := need(everythingOn("shop-*"), naming(t, method, "shop-a")); err != nil {
			t.Errorf("%s: %v", method, err)
		}
		err := need(everythingOn("shop-*"), naming(t, method, "bank"))
		if !nameless[method[strings.LastIndex(method, "/")+1:]] && (!errors.Is(err, tidemill.ErrDenied) || !strings.Contains(err.Error(), ":bank,")) {
			t.Errorf("%s of another team: %v", method, err)
		}
		err = need(rights.Set{{Verb: rights.View, Pattern: "*"}}, naming(t, method, "shop-a"))
		if e.effect != readOnly && !errors.Is(err, tidemill.ErrDenied) {
			t.Errorf("%s with the right to view: %v", method, err)
		}
	}
}

// Submitting a job requires rights to every topic, job and model that the submission uses.
func TestRightsOfASubmission(t *testing.T) {
	job := func(stream string) []byte {
		return []byte("{model: shop-a, stream: {" + stream + "}, label: {column: y}}")
	}
	const late = " EXISTS (SELECT 1 FROM bank c WHERE c.id = shop_a.id AND c.ts BETWEEN shop_a.ts AND shop_a.ts + INTERVAL '7' DAY) AS label FROM shop_a"
	for _, c := range []struct {
		m     *trainerpb.SubmitRequest
		lacks string
	}{
		{&trainerpb.SubmitRequest{Yaml: job("topic: shop-a"), From: "good", RivalOf: "shop-a"}, ""},
		{&trainerpb.SubmitRequest{Yaml: job("topic: bank")}, "train:bank"},
		{&trainerpb.SubmitRequest{Yaml: []byte(`{model: shop-a, stream: {topic: shop-a, follow: bank}, label: {column: y}, time: {column: ts}, columns: [{name: n, count: "*", by: [id], within: 1h}]}`)}, "train:bank"},
		{&trainerpb.SubmitRequest{Yaml: job("topic: shop-a, kafka: {brokers: ['broker.example:9092']}")}, "role admin"},
		{&trainerpb.SubmitRequest{Yaml: job("topic: shop-a"), From: "bank@3"}, "manage:bank"},
		{&trainerpb.SubmitRequest{Yaml: job("topic: shop-a"), From: "bank/good"}, "manage:bank"},
		{&trainerpb.SubmitRequest{Yaml: job("topic: shop-a"), RivalOf: "bank"}, "manage:bank"},
		{&trainerpb.SubmitRequest{Yaml: []byte("INSERT INTO shop_b SELECT id, PREDICT(shop_m) AS p FROM shop_a")}, ""},
		{&trainerpb.SubmitRequest{Yaml: []byte("INSERT INTO shop_b SELECT * FROM bank")}, "train:bank"},
		{&trainerpb.SubmitRequest{Yaml: []byte("INSERT INTO bank WITH (name = 'shop_b') SELECT * FROM shop_a")}, "produce:bank"},
		{&trainerpb.SubmitRequest{Yaml: []byte("INSERT INTO shop_b SELECT id, PREDICT(bank) AS p FROM shop_a")}, "predict:bank"},
		{&trainerpb.SubmitRequest{Yaml: []byte("INSERT INTO shop_b SELECT *," + late)}, "train:bank"},
		{&trainerpb.SubmitRequest{Yaml: []byte("CREATE MODEL shop_m AS SELECT amount," + late)}, "train:bank"},
	} {
		err := maySubmit(everythingOn("shop*"), c.m)
		if c.lacks == "" && err != nil || c.lacks != "" && (!errors.Is(err, tidemill.ErrDenied) || !strings.Contains(err.Error(), c.lacks)) {
			t.Errorf("%v: %v, want it to lack %q", c.m, err, c.lacks)
		}
	}
}

func TestListOfJobsIsFiltered(t *testing.T) {
	l := &callRightsChecker{rights: everythingOn("shop*"), method: jobsAPI + "List"}
	reply := &trainerpb.JobList{Jobs: []*trainerpb.Job{{Job: "bank"}, {Job: "shop"}}}
	if err := l.Reply(reply); err != nil || len(reply.GetJobs()) != 1 || reply.GetJobs()[0].GetJob() != "shop" {
		t.Errorf("%v: %v", reply, err)
	}
}

// A node applies rights on each of its ports.
func TestRightsOnEveryPort(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []rpc.CertConfig{{}, {Name: "shop", Rights: []string{"predict:m", "produce:m"}}, {Name: "feeder", Rights: []string{"produce:*"}}} {
		c.Dir = dir
		if _, err := rpc.MakeCerts(c); err != nil {
			t.Fatal(err)
		}
	}
	cfg := localConfig(t, RoleStream, RoleServing)
	cfg.Security, cfg.GossipKey, cfg.Models = secured(dir, rpc.NodeCert), []byte("0123456789abcdef"), []string{"m", "other"}
	n, _ := start(t, cfg)
	for _, model := range cfg.Models {
		chain, err := registry.ChampionChain(n.Bucket(), model)
		if err == nil {
			err = errors.Join(snapshot.WriteVersion(t.Context(), n.Bucket(), predicttest.RandomVersionFiles(t, model, 1)),
				registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: model, Seq: 1, Version: 1, Kind: "gate", By: "gate", Why: "test"}))
		}
		if err != nil {
			t.Fatal(err)
		}
		until(t, "a version serves", func() bool { return n.Serving().Live(model) == 1 })
	}
	t.Run("HTTP", func(t *testing.T) { rightsOverHTTP(t, n, dir) })

	dial := func(addr string) *grpc.ClientConn {
		creds, err := secured(dir, "shop").ClientCredentials()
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
	refused := func(err error, lacks string) {
		t.Helper()
		if !errors.Is(err, tidemill.ErrDenied) || !strings.Contains(err.Error(), lacks) {
			t.Errorf("%v, want a refusal that names %s", err, lacks)
		}
	}
	models, between := servingpb.NewGRPCInferenceServiceClient(dial(n.Info().GRPC)), dial(n.Info().RPC)
	if _, err := models.ModelMetadata(t.Context(), &servingpb.ModelMetadataRequest{Name: "m"}); err != nil {
		t.Error(err)
	}
	_, err := models.ModelInfer(t.Context(), &servingpb.ModelInferRequest{ModelName: "other"})
	refused(err, "predict:other")

	feed, err := topicspb.NewTopicsClient(between).Produce(t.Context())
	if err == nil {
		err = feed.Send(&topicspb.Rows{Input: &topicspb.Input{Topic: "other"}})
	}
	if err == nil {
		_, err = feed.Recv()
	}
	refused(err, "produce:other")
	refused(between.Invoke(t.Context(), "/tidemill.store.v1.Store/Stat", &emptypb.Empty{}, &emptypb.Empty{}), rpc.RoleAdmin)

	tls, err := secured(dir, "shop").ClientTLS()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err = broker.Dial(ctx, n.Info().Stream, broker.DialConfig{TLS: tls})
	refused(err, "does not let this certificate")
}

func rightsOverHTTP(t *testing.T, n *Node, dir string) {
	const infer, other = "/v2/models/m/infer", "/v2/models/other/infer"
	for _, c := range []struct {
		cert, path string
		want       int
		text       string
	}{
		{"shop", infer, 200, ""}, {"shop", "/v2/models/m", 200, ""}, {"feeder", "/v2/health/live", 200, ""}, {"client", other, 200, ""},
		{"shop", other, 403, "predict:other"}, {"shop", "/v1/models/other", 403, "predict:other"}, {"feeder", infer, 403, "predict:NAME"},
		{"shop", "/page/state", 403, "admin"}, {"shop", "/metrics", 403, "admin"},
	} {
		config, err := secured(dir, c.cert).ClientTLS()
		if err != nil {
			t.Fatal(err)
		}
		web := &http.Transport{DisableKeepAlives: true}
		if web.TLSClientConfig, err = config(); err != nil {
			t.Fatal(err)
		}
		method, body := http.MethodGet, ""
		if strings.HasSuffix(c.path, "/infer") {
			method, body = http.MethodPost, oneRow
		}
		r, err := http.NewRequestWithContext(t.Context(), method, "https://"+n.Info().HTTP+c.path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := web.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != c.want || !strings.Contains(string(text), c.text) {
			t.Errorf("%s asks %s: %d %s, %v", c.cert, c.path, resp.StatusCode, text, err)
		}
	}
}
