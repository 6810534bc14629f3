package node

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
)

// The values of slices quote a topic, so a job's status has them only for callers with a right to that topic.
func TestStatusHasSlicesOnlyForReaders(t *testing.T) {
	viewer := rights.Set{{Verb: rights.View, Pattern: "m"}}
	for want, held := range map[int]rights.Set{1: viewer, 2: append(everythingOn("clicks"), viewer...)} {
		job := func() *trainerpb.Job {
			all := []*trainerpb.Slice{{}, {Column: "country", Value: "jp"}}
			return &trainerpb.Job{Job: "m", Topic: "clicks", Served: &trainerpb.ServedLoss{Slices: all}}
		}
		one, list, checker := job(), &trainerpb.JobList{Jobs: []*trainerpb.Job{job()}}, &callRightsChecker{rights: held}
		for _, reply := range []any{one, list} {
			if err := checker.Reply(reply); err != nil {
				t.Fatal(err)
			}
		}
		for _, j := range []*trainerpb.Job{one, list.GetJobs()[0]} {
			if got := j.GetServed().GetSlices(); len(got) != want || got[0].GetColumn() != "" {
				t.Errorf("with the rights %v, the slices are %v", held, got)
			}
		}
	}
}

func TestMetricsHaveSlicesOnlyForReaders(t *testing.T) {
	watcher, watcherKept := access.NewToken()
	reader, readerKept := access.NewToken()
	cfg := localConfig(t, RoleStream)
	cfg.Access = filepath.Join(t.TempDir(), "access.jsonl")
	rules := `{"name": "watcher", "token": "` + watcherKept + `", "may": ["watch"]}
{"name": "reader", "token": "` + readerKept + `", "may": ["watch"]}
{"name": "reader", "token": "` + readerKept + `", "topics": ["*"], "may": ["read"]}
`
	if err := os.WriteFile(cfg.Access, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	n, _ := start(t, cfg)
	n.registry.MustRegister(servedLossCollector{Slices: []tidemill.Slice{{}, {Column: "country", Value: "jp"}}})
	for token, wantsValue := range map[string]bool{watcher: false, reader: true} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Info().HTTP+"/metrics", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Close = true
		r.Header.Set("Authorization", "Bearer "+token)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if err = errors.Join(err, resp.Body.Close()); err != nil {
			t.Fatal(err)
		}
		if text := string(body); strings.Contains(text, `slice="jp"`) != wantsValue || !strings.Contains(text, `slice=""`) {
			t.Errorf("want the slice's value: %v; got %s", wantsValue, text)
		}
	}
}

// servedLossCollector reports one served loss.
type servedLossCollector tidemill.ServedLoss

func (servedLossCollector) Describe(chan<- *prometheus.Desc) {}

func (s servedLossCollector) Collect(c chan<- prometheus.Metric) {
	collectServedLoss(c, "m", (*tidemill.ServedLoss)(&s))
}
