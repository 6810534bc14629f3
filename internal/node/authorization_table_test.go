package node

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
	"github.com/tidemill/tidemill/trainer/judge/judgepb"
)

// Every gRPC method and HTTP route has an entry, and every entry belongs to one of them.
func TestEveryCallHasAnEntry(t *testing.T) {
	n := &Node{}
	predictions := n.rolesByPredictionMethod().Allow
	keys := slices.DeleteFunc(methods(), func(m string) bool {
		return predictions[m] != nil || slices.ContainsFunc(foreign, func(f string) bool { return strings.HasPrefix(m, f) })
	})
	for pattern := range n.routes() {
		keys = append(keys, routeKey+pattern)
	}
	for _, key := range keys {
		if e := callTable[key]; e.effect == 0 {
			t.Errorf("%q has no entry in callTable (authorization_table.go)", key)
		} else if strings.HasPrefix(key, routeKey) && e.effect != readOnly && key != routeKey+appendRoute { // TestAppendsAreAudited covers the append route
			t.Errorf("%q changes state, but guard logs only refused requests", key)
		}
	}
	for key := range callTable {
		if !slices.Contains(keys, key) {
			t.Errorf("the entry %q belongs to no call", key)
		}
	}
}

// auditLog receives a node's audit lines.
type auditLog chan map[string]any

func newAuditLog() (auditLog, *slog.Logger) {
	l := make(auditLog, 1000)
	return l, slog.New(slog.NewJSONHandler(l, nil))
}

func (l auditLog) Write(b []byte) (int, error) {
	var line map[string]any
	err := json.Unmarshal(b, &line)
	if line["msg"] == "audit: a command" {
		l <- line
	}
	return len(b), err
}

// expect checks that one line was logged since the last check, and that its values begin with those of want. Nil expects no line.
func (l auditLog) expect(t *testing.T, what string, want map[string]string) {
	t.Helper()
	if len(l) != min(len(want), 1) {
		t.Errorf("%s: %d lines, want %v", what, len(l), want)
	}
	for len(l) > 0 {
		line := <-l
		for key, value := range want {
			if got, _ := line[key].(string); !strings.HasPrefix(got, value) {
				t.Errorf("%s: %s is not %q in %v", what, key, value, line)
			}
		}
	}
}

func TestCallsWithoutAnEntryAreRefused(t *testing.T) {
	lines, log := newAuditLog()
	n := &Node{log: log}
	if err := n.rolesByMethod().Authorize(t.Context(), jobsAPI+"New"); !errors.Is(err, tidemill.ErrDenied) {
		t.Errorf("a method: %v", err)
	}
	w := httptest.NewRecorder()
	n.authorizeRoute("/new", http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/new", nil))
	if w.Code != http.StatusForbidden {
		t.Errorf("a route: %d", w.Code)
	}
	lines.expect(t, "a route", map[string]string{"verb": "GET /new", "outcome": "refused"})
}

// Every method that changes state is logged with the job, model or topic that its request names. Other methods are
// logged only if they are refused.
func TestEveryChangeIsLoggedWithItsSubject(t *testing.T) {
	for _, method := range slices.Sorted(maps.Keys((&Node{}).rolesByMethod().Allow)) {
		lines, log := newAuditLog()
		n := &Node{log: slog.New(throttleLog(log.Handler()))}
		request := naming(t, method, "shop-a")
		n.auditGRPCCall(t.Context(), rpc.FinishedCall{Method: method, Request: request})
		if e := callTable[method]; e.effect == readOnly || e.effect == internode {
			lines.expect(t, method, nil)
		} else if len(lines) != 1 {
			t.Errorf("%s: %d lines", method, len(lines))
		} else if l := <-lines; !slices.Contains([]any{l["job"], l["model"], l["topic"]}, "shop-a") && method != jobsAPI+"Upload" {
			t.Errorf("%s is logged without its subject: %v", method, l)
		}
		n.auditGRPCCall(t.Context(), rpc.FinishedCall{Method: method, Request: request, Err: tidemill.ErrDenied})
		lines.expect(t, method, map[string]string{"outcome": "refused"})
	}
}

// A node logs changes and refusals as they arrive over the network.
func TestAuditLog(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []rpc.CertConfig{{}, {Name: "viewer", Rights: []string{"view:*", "manage:own"}}} {
		c.Dir = dir
		if _, err := rpc.MakeCerts(c); err != nil {
			t.Fatal(err)
		}
	}
	cfg := localConfig(t, RoleStream, RoleTrainer)
	lines, log := newAuditLog()
	cfg.Security, cfg.GossipKey, cfg.Logger = secured(dir, rpc.NodeCert), []byte("0123456789abcdef"), log
	n, _ := start(t, cfg)
	// Wait for the trainer to lead. Before that, the node may forward a call to itself and log it twice.
	until(t, "the trainer leads", func() bool { j := n.Jobs(); return j != nil && j.Leads() })
	type fields = map[string]string
	job := []byte("{model: churn, stream: {topic: t}, label: {column: y}}")
	for _, c := range []struct {
		cert, method string
		request      any
		want         fields
	}{
		{"admin", jobsAPI + "Submit", &trainerpb.SubmitRequest{Yaml: job, By: "ann"}, fields{"verb": "submit", "job": "churn", "by": "ann", "from": "127.0.0.1:"}},
		{"admin", topicsAPI + "Delete", &topicspb.TopicRequest{Topic: "spare"}, fields{"verb": "delete-topic", "topic": "spare"}},
		{"admin", topicsAPI + "Configure", &topicspb.Settings{Topic: "spare", Partitions: 3}, fields{"verb": "configure-topic", "topic": "spare", "name": "partitions=3"}},
		{"admin", jobsAPI + "Delete", &trainerpb.DeleteOrder{Kind: "model", Name: "m"}, fields{"verb": "delete", "model": "m"}},
		{"admin", jobsAPI + "Delete", &trainerpb.DeleteOrder{Kind: "model", Name: "m", Dry: true}, nil},
		{"admin", jobsAPI + "Members", &trainerpb.MembersRequest{}, nil},
		{"viewer", jobsAPI + "Get", &trainerpb.JobRequest{Job: "churn"}, nil},
		{"viewer", jobsAPI + "Stop", &trainerpb.StopOrder{Job: "churn", Cancel: true}, fields{"verb": "cancel", "job": "churn", "outcome": "refused"}},
		{"viewer", jobsAPI + "Stop", &trainerpb.StopOrder{Job: "churn", Cancel: true}, fields{"verb": "cancel", "job": "churn", "outcome": "refused"}},
		{"viewer", topicsAPI + "Produce", &topicspb.Rows{Input: &topicspb.Input{Topic: "t"}}, fields{"verb": "produce", "topic": "t", "outcome": "refused"}},
		{"viewer", judgeAPI + "Rollback", &judgepb.Order{Model: "own"}, fields{"verb": "rollback", "model": "own"}},
		{"client", jobsAPI + "Pause", &trainerpb.Order{Job: "churn"}, fields{"verb": "pause", "job": "churn", "outcome": "refused"}},
		{"client", jobsAPI + "List", &trainerpb.ListRequest{}, fields{"verb": jobsAPI + "List", "outcome": "refused"}},
		{"client", jobsAPI + "List", &trainerpb.ListRequest{}, nil}, // a refused poll is logged once a minute
	} {
		creds, err := secured(dir, c.cert).ClientCredentials()
		if err != nil {
			t.Fatal(err)
		}
		conn, err := rpc.Dial(n.Info().RPC, rpc.ClientConfig{Credentials: creds})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		err = conn.Invoke(ctx, c.method, c.request, &emptypb.Empty{})
		cancel()
		conn.Close()
		lines.expect(t, c.cert+" calls "+c.method+": "+status.Convert(err).Message(), c.want)
	}
}
