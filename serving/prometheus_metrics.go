package serving

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/net/rpc"
)

// metrics holds the server's Prometheus metrics. All labels have bounded cardinality: served models, codes, protocols
// and roles. A version number is always a value, never a label.
type metrics struct {
	requests  *prometheus.CounterVec
	latency   *prometheus.HistogramVec
	rows      *prometheus.CounterVec
	missing   *prometheus.CounterVec
	loads     *prometheus.CounterVec
	swap      *prometheus.HistogramVec
	deltas    *prometheus.HistogramVec
	version   *prometheus.GaugeVec
	bytes     *prometheus.GaugeVec
	created   *prometheus.GaugeVec
	watermark *prometheus.GaugeVec
	refused   prometheus.Histogram
}

func newMetrics(r prometheus.Registerer, further ...prometheus.Collector) (*metrics, error) {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "tidemill", Subsystem: "serving", Name: name, Help: help}
	}
	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		o := opts(name, help)
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: o.Namespace, Subsystem: o.Subsystem, Name: o.Name, Help: o.Help, Buckets: buckets,
		}, labels)
	}
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts(opts(name, help)), labels)
	}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts(opts(name, help)), labels)
	}
	late := opts("refused_seconds", "Time from a request's headers until it was refused because of overload.")
	m := &metrics{
		refused: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: late.Namespace, Subsystem: late.Subsystem, Name: late.Name, Help: late.Help, Buckets: prometheus.ExponentialBuckets(10e-6, 4, 10),
		}),
		requests:  counter("requests_total", "Inference requests by the code they ended with.", "model", "protocol", "code"),
		latency:   histogram("request_seconds", "Time to answer an inference request, failed ones included.", prometheus.ExponentialBuckets(50e-6, 2, 16), "model", "protocol"),
		rows:      counter("rows_total", "Rows predicted.", "model"),
		missing:   counter("missing_inputs_total", "Rows of requests in which a column that the version reads was absent, null or empty.", "model", "column"),
		loads:     counter("loads_total", "Attempts to load a version, by outcome.", "model", "outcome"),
		swap:      histogram("swap_seconds", "Time from reading a champion record until its version is live.", prometheus.ExponentialBuckets(1e-3, 2, 16), "model"),
		deltas:    histogram("delta_seconds", "Time from receiving a live update until it is served.", prometheus.ExponentialBuckets(250e-6, 2, 16), "model"),
		version:   gauge("version", "Number of the version in each role (champion, previous or a label); 0 means none.", "model", "role"),
		created:   gauge("version_created_timestamp_seconds", "Creation time of the serving version.", "model"),
		watermark: gauge("version_watermark_timestamp_seconds", "Event time up to which the serving version has seen every event; its creation time if rows have no event time.", "model"),
		bytes:     gauge("model_bytes", "Memory of the loaded versions.", "model"),
	}
	if r == nil {
		return m, nil
	}
	for _, c := range append([]prometheus.Collector{m.requests, m.latency, m.rows, m.missing, m.loads, m.swap, m.deltas, m.version, m.bytes, m.created, m.watermark, m.refused}, further...) {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// countRequest counts a request. model is empty if the request named no served model.
func (m *metrics) countRequest(model, protocol string, err error, rows int, took time.Duration) {
	code := codes.OK
	if err != nil {
		code = status.Code(rpc.ToStatus(err))
	}
	m.requests.WithLabelValues(model, protocol, code.String()).Inc()
	m.latency.WithLabelValues(model, protocol).Observe(took.Seconds())
	if rows > 0 {
		m.rows.WithLabelValues(model).Add(float64(rows))
	}
}
