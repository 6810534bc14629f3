package node

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/prometheus/client_golang/prometheus"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/serving"
)

// metricNames is a prometheus.Registerer that collects the descriptions of metrics by name, whether or not they have a value yet.
type metricNames map[string]*prometheus.Desc

var descName = regexp.MustCompile(`fqName: "([a-z0-9_]+)"`)

func (n metricNames) Register(c prometheus.Collector) error {
	all := make(chan *prometheus.Desc)
	go func() { defer close(all); c.Describe(all) }()
	for d := range all {
		n[descName.FindStringSubmatch(d.String())[1]] = d
	}
	return nil
}

func (n metricNames) MustRegister(cs ...prometheus.Collector) {
	for _, c := range cs {
		_ = n.Register(c)
	}
}

func (metricNames) Unregister(prometheus.Collector) bool { return false }

// allMetrics returns the metrics that a node with all roles can have.
func allMetrics(t *testing.T) metricNames {
	t.Helper()
	all := metricNames{}
	newMetrics(all, &Node{})
	all.MustRegister(openRequestLogLosses(t.TempDir(), nil).counter)
	store := memblob.OpenBucket(nil)
	defer store.Close()
	if _, err := serving.New(serving.Config{Store: store, Metrics: all}); err != nil {
		t.Fatal(err)
	}
	return all
}

// The dashboard and the alert rules refer only to metrics that exist.
func TestMonitoringNamesRealMetrics(t *testing.T) {
	real := allMetrics(t)
	asked := regexp.MustCompile(`\b(tidemill|go|process)_[a-z_]+`)
	for _, file := range []string{"dashboard.json", "alerts.yaml"} {
		text, err := os.ReadFile(filepath.Join("..", "..", "deploy", "monitoring", file))
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, ".json") && !json.Valid(text) {
			t.Errorf("%s is not JSON", file)
		}
		names := asked.FindAllString(string(text), -1)
		if len(names) < 8 {
			t.Errorf("%s asks for %v only", file, names)
		}
		for _, name := range names {
			base := name
			for _, part := range []string{"_bucket", "_sum", "_count"} {
				base = strings.TrimSuffix(base, part)
			}
			if real[name] == nil && real[base] == nil {
				t.Errorf("%s asks for %s, and no node has that", file, name)
			}
		}
	}
}

// A node reports its process metrics and the fill level of an external stream. The limit is the account's, or else
// --max-store.
func TestMetricsWithExternalStream(t *testing.T) {
	nats, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	nats.Start()
	t.Cleanup(func() { nats.Shutdown(); nats.WaitForShutdown() })
	if !nats.ReadyForConnections(time.Minute) {
		t.Fatal("the NATS server does not start")
	}
	cfg := localConfig(t, RoleStream)
	cfg.StreamURL, cfg.MaxStore = nats.ClientURL(), 3<<30
	n, _ := start(t, cfg)
	gauge := func(name string) (value float64) {
		until(t, name+" is reported", func() bool { // a busy server may not answer in time
			all, err := n.registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range all {
				if m.GetName() == name {
					value = m.GetMetric()[0].GetGauge().GetValue()
				}
			}
			return value > 0
		})
		return value
	}
	for _, name := range []string{"go_goroutines", "go_memstats_heap_alloc_bytes", "process_open_fds", "tidemill_stream_stored_bytes"} {
		gauge(name)
	}
	if got := gauge("tidemill_stream_bound_bytes"); got != 3<<30 {
		t.Errorf("without a limit of the account the bound is %v", got)
	}
	limits := server.JetStreamAccountLimits{MaxMemory: -1, MaxStore: 1 << 30, MaxStreams: -1, MaxConsumers: -1}
	if err := nats.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}); err != nil {
		t.Fatal(err)
	}
	if got := gauge("tidemill_stream_bound_bytes"); got != 1<<30 {
		t.Errorf("with a limit of the account the bound is %v", got)
	}
}

// repeatedGauge is a collector that reports its series twice.
type repeatedGauge struct{ prometheus.Gauge }

func (g repeatedGauge) Collect(c chan<- prometheus.Metric) {
	c <- g.Gauge
	c <- g.Gauge
}

// A duplicate series is reported once and logged, and the scrape has all other series.
func TestScrapeSurvivesDuplicateSeries(t *testing.T) {
	var log strings.Builder
	n := &Node{registry: prometheus.NewRegistry(), log: slog.New(slog.NewTextHandler(&log, nil))}
	n.registry.MustRegister(repeatedGauge{prometheus.NewGauge(prometheus.GaugeOpts{Name: "twice"})}, prometheus.NewGauge(prometheus.GaugeOpts{Name: "once"}))
	w := httptest.NewRecorder()
	n.serveMetrics(w, httptest.NewRequest(http.MethodGet, metricsRoute, nil))
	if body := w.Body.String(); w.Code != http.StatusOK || strings.Count(body, "\ntwice 0") != 1 || !strings.Contains(body, "\nonce 0") {
		t.Errorf("status %d:\n%s", w.Code, body)
	}
	if !strings.Contains(log.String(), "twice") {
		t.Errorf("the log does not name the series: %q", log.String())
	}
}
