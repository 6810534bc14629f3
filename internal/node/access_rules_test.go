package node

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
)

// With access rules, a request without a token gets only the routes that the operator has opened, and each token gets
// the access that its rule grants.
func TestAccessByToken(t *testing.T) {
	shop, shopKept := access.NewToken()
	ops, opsKept := access.NewToken()
	asks, asksKept := access.NewToken()
	all, allKept := access.NewToken()
	file := filepath.Join(t.TempDir(), "access.jsonl")
	rules := `{"name": "shop", "token": "` + shopKept + `", "models": ["m"], "may": ["predict", "describe"]}
{"name": "asks", "token": "` + asksKept + `", "models": ["m"], "may": ["predict"]}
{"name": "ops", "token": "` + opsKept + `", "may": ["watch"]}
{"name": "all of m", "token": "` + allKept + `", "models": ["m"], "topics": ["m"], "may": ["probe", "describe", "predict", "watch", "produce", "profile"]}
{"name": "all of m", "token": "` + allKept + `", "topics": ["*"], "may": ["read"]}
{"name": "probes", "models": ["m"], "may": ["probe"]}
`
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := localConfig(t, RoleStream, RoleServing)
	cfg.Access, cfg.Models = file, []string{"m", "other"}
	n, _ := start(t, cfg)
	for _, model := range cfg.Models {
		if err := snapshot.WriteVersion(t.Context(), n.Bucket(), predicttest.RandomVersionFiles(t, model, 1)); err != nil {
			t.Fatal(err)
		}
		chain, err := registry.ChampionChain(n.Bucket(), model)
		if err == nil {
			err = registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: model, Seq: 1, Version: 1, Kind: "gate", By: "gate", Why: "test"})
		}
		if err != nil {
			t.Fatal(err)
		}
		until(t, "a version serves", func() bool { return n.Serving().Live(model) == 1 })
	}
	web := &http.Client{Transport: &http.Transport{}}
	defer web.CloseIdleConnections()
	statusOf := func(method, path, token string) int {
		t.Helper()
		body := ""
		switch {
		case strings.HasSuffix(path, "/infer"):
			body = oneRow
		case strings.HasSuffix(path, "m:predict"):
			body = `{"instances":[{"price":1,"count":2,"city":"Oslo","flag":true}]}`
		}
		r, err := http.NewRequest(method, "http://"+n.Info().HTTP+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := web.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode == http.StatusUnauthorized && !strings.Contains(resp.Header.Get("WWW-Authenticate"), "Basic") {
			t.Errorf("%s: a browser is not told to ask for a token", path)
		}
		return resp.StatusCode
	}
	probes := map[string]bool{"/v2/health/live": true, "/v2/health/ready": true}
	for route := range routes(n) {
		for _, token := range []string{"", "wrong"} {
			if got := statusOf(route[0], route[1], token); (got == http.StatusUnauthorized) == probes[route[1]] {
				t.Errorf("%v with token %q: %d", route, token, got)
			}
		}
	}
	conn, err := grpc.NewClient(n.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, p := range predictionProtocols(n.Serving()) {
		for method, verb := range p.Methods {
			if verb == serving.Probe {
				continue
			}
			if err := call(t, conn, method); status.Code(err) != codes.Unauthenticated {
				t.Errorf("%s without a token: %v", method, err)
			}
		}
	}
	for _, c := range []struct {
		method, path, token string
		want                int
	}{
		{"POST", "/v2/models/m/infer", shop, 200}, {"POST", "/v2/models/other/infer", shop, 403}, {"GET", "/v2/models/m", shop, 200}, {"GET", "/v2/models/other", shop, 403},
		{"POST", "/v2/models/m/infer", asks, 200}, {"POST", "/v1/models/m:predict", asks, 200}, {"POST", "/v1/models/other:predict", asks, 403},
		{"GET", "/v2/models/m", asks, 200}, {"GET", "/v2/models/m/ready", asks, 200}, {"GET", "/v1/models/m/metadata", asks, 200}, {"GET", "/v2/models/other", asks, 403},
		{"GET", "/v2/models/m/stats", asks, 403}, {"GET", "/v1/models", asks, 403}, {"GET", "/v1/models/m", asks, 403},
		{"GET", "/metrics", shop, 403}, {"GET", "/", shop, 403}, {"GET", "/metrics", ops, 200}, {"GET", "/page/state", ops, 200}, {"POST", "/v2/models/m/infer", ops, 403},
	} {
		if got := statusOf(c.method, c.path, c.token); got != c.want {
			t.Errorf("%s %s: %d, want %d", c.method, c.path, got, c.want)
		}
	}
	ctx := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+shop)
	if err := conn.Invoke(ctx, "/inference.GRPCInferenceService/ServerMetadata", &emptypb.Empty{}, &emptypb.Empty{}); err != nil {
		t.Error(err)
	}
	t.Run("scope", func(t *testing.T) { scopeOnEveryRoute(t, n, conn, all) })
}

// scopeOnEveryRoute checks that a token for the model m is refused on each route about the model "other", and that no
// other route reveals that model's name.
func scopeOnEveryRoute(t *testing.T, n *Node, conn *grpc.ClientConn, token string) {
	var all [][2]string
	for pattern := range n.routes() {
		all = append(all, [2]string{http.MethodGet, pattern})
	}
	for _, p := range predictionProtocols(n.Serving()) {
		for _, r := range p.Routes {
			all = append(all, [2]string{r.Method, r.Path})
		}
	}
	web := &http.Transport{DisableKeepAlives: true}
	for _, route := range all {
		for _, model := range []string{"m", "other"} {
			path := strings.NewReplacer("{model}", model, "{topic}", model, "{model...}", model, "{version}", "1", "{label}", "champion", "{verb}", "predict", "{$}", "").Replace(route[1])
			r, err := http.NewRequestWithContext(t.Context(), route[0], "http://"+n.Info().HTTP+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Authorization", "Bearer "+token)
			resp, err := web.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			foreign := strings.Contains(path, "other")
			if err != nil || foreign != (resp.StatusCode == http.StatusForbidden) || !foreign && regexp.MustCompile(`["/]other["/]`).Match(body) {
				t.Errorf("%s %s: %d %.2000s, %v", route[0], path, resp.StatusCode, body, err)
			}
			if path == metricsRoute && !strings.Contains(string(body), `model="m"`) {
				t.Errorf("the metrics lack the token's own model:\n%s", body)
			}
		}
	}
	health, ctx := healthpb.NewHealthClient(conn), metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
	if list, err := health.List(ctx, &healthpb.HealthListRequest{}); err != nil || list.GetStatuses()["model/m"] == nil || list.GetStatuses()["model/other"] != nil {
		t.Errorf("the health list: %v, %v", list, err)
	}
	if _, err := health.Check(ctx, &healthpb.HealthCheckRequest{Service: "model/other"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("the health of another model: %v", err)
	}
}
