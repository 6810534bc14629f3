package node

import (
	"context"
	"hash/fnv"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer"
	"github.com/tidemill/tidemill/trainer/judge"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/worker"
	"github.com/tidemill/tidemill/worker/pipe"
)

//go:generate go test -run TestMetricsPageIsCurrent -update-metrics

// metrics holds the metrics of all roles except serving, which has its own. Label cardinality is bounded by the numbers
// of jobs and partitions, which the operator controls.
type metrics struct {
	rows, batches, badRows *prometheus.CounterVec
	keptRows               *prometheus.CounterVec
	batchSeconds           *prometheus.HistogramVec
	lagRows, lagSeconds    *prometheus.GaugeVec
	snapshotAt, championAt *prometheus.GaugeVec
	leaseLosses            prometheus.Counter
	leads                  prometheus.Gauge
	rewinds, snapshots     *prometheus.CounterVec
	snapshotSeconds        *prometheus.HistogramVec
	stallSeconds           *prometheus.HistogramVec
	decisions, switches    *prometheus.CounterVec
	letters, replayed      *prometheus.CounterVec
	gaps                   *prometheus.CounterVec
	notices                *prometheus.GaugeVec
	scorerRestarts         *prometheus.CounterVec
	deviceFailures         *prometheus.CounterVec
	pipeRead, pipeWritten  *prometheus.CounterVec
	unreached              *prometheus.GaugeVec
	refusals               *refusalMetrics
}

func newMetrics(reg prometheus.Registerer, n *Node) *metrics {
	job := []string{"job"}
	m := &metrics{
		rows:            prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_worker_rows_total", Help: "Rows trained by this worker."}, job),
		batches:         prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_worker_batches_total", Help: "Batches that every parameter server accepted."}, job),
		badRows:         prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_worker_bad_rows_total", Help: "Bad rows skipped, by cause. The rows of a recomputed batch are counted again."}, []string{"job", "cause"}),
		keptRows:        prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_worker_kept_rows_total", Help: "Parameter rows that batches took from the worker's cache instead of pulling them (train.hot_rows)."}, job),
		letters:         prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_trainer_dead_letters_total", Help: "Rows added to the dead-letter topic."}, job),
		notices:         prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tidemill_trainer_notices", Help: "Notices of a job by kind: columns that stopped coming, event times far from arrival, a model that does not learn, tables that grow without a limit, a gap in live updates."}, []string{"job", "kind"}),
		replayed:        prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_trainer_replayed_rows_total", Help: "Rows of the dead-letter topic that were replayed for training."}, job),
		scorerRestarts:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_scorer_restarts_total", Help: "Scoring processes that ended unexpectedly."}, []string{"model", "role"}),
		deviceFailures:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_worker_device_failures_total", Help: "Batches that a GPU failed to compute; they were computed elsewhere."}, job),
		pipeRead:        prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_pipe_read_rows_total", Help: "Source rows that a pipe has processed on this node."}, job),
		pipeWritten:     prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_pipe_written_rows_total", Help: "Rows that a pipe has written to its target topic from this node."}, job),
		batchSeconds:    prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "tidemill_worker_batch_seconds", Help: "Time from reading a batch to its last acknowledgement.", Buckets: prometheus.ExponentialBuckets(1e-5, 4, 10)}, job),
		leaseLosses:     prometheus.NewCounter(prometheus.CounterOpts{Name: "tidemill_lease_losses_total", Help: "Session leases lost by this process."}),
		leads:           prometheus.NewGauge(prometheus.GaugeOpts{Name: "tidemill_trainer_leads", Help: "1 while this trainer leads the jobs."}),
		rewinds:         prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_trainer_generations_total", Help: "Generations started: one when a job starts, and one for each rewind."}, job),
		snapshots:       prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_trainer_snapshots_total", Help: "Snapshots committed."}, job),
		snapshotSeconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "tidemill_trainer_snapshot_seconds", Help: "Time from a snapshot's barrier to its commit.", Buckets: prometheus.ExponentialBuckets(1e-3, 2, 14)}, job),
		stallSeconds:    prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "tidemill_trainer_barrier_seconds", Help: "Time from a snapshot's barrier until every parameter server has captured its state.", Buckets: prometheus.ExponentialBuckets(1e-4, 2, 14)}, job),
		decisions:       prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_trainer_decisions_total", Help: "Decisions on candidates."}, []string{"model", "decision"}),
	}
	m.unreached = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tidemill_node_unreached", Help: "1 for each node that this one has to call, and cannot connect to."}, []string{"to", "address"})
	m.refusals = newRefusalMetrics(reg)
	part := []string{"job", "partition"}
	m.lagRows = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tidemill_trainer_lag_rows", Help: "Rows of a partition that are not trained yet."}, part)
	m.lagSeconds = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tidemill_trainer_lag_seconds", Help: "Age of the oldest row of a partition that is not trained yet."}, part)
	m.snapshotAt = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tidemill_trainer_snapshot_timestamp_seconds", Help: "When the newest snapshot was committed."}, job)
	m.championAt = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tidemill_judge_champion_timestamp_seconds", Help: "When the version that serves was published."}, []string{"model"})
	m.switches = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_judge_switches_total", Help: "Changes by the gate between the newest versions, the anchor, a challenger and the baseline."}, []string{"model"})
	m.gaps = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_judge_gaps_total", Help: "Times that live updates did not reach back to the serving version."}, []string{"model"})
	reg.MustRegister(m.gaps, m.switches, m.unreached, m.lagRows, m.lagSeconds, m.snapshotAt, m.championAt, m.rows, m.batches, m.badRows, m.keptRows, m.batchSeconds, m.leaseLosses, m.leads, m.rewinds, m.snapshots, m.snapshotSeconds, m.stallSeconds, m.decisions, m.letters, m.replayed, m.notices, m.scorerRestarts, m.deviceFailures, m.pipeRead, m.pipeWritten, psCollector{n}, membershipCollector{n}, diskCollector{n}, alertingMetricsCollector{n})
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "tidemill_mapped_bytes", Help: "Size of the mapped files that hold large tables. The system keeps as much of them in memory as it can spare."},
		func() float64 { return float64(mapped.Bytes()) }))
	if _, known := ram.OwnBytes(os.Getpid()); known {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "tidemill_memory_own_bytes", Help: "Memory of the process that the system cannot reclaim."}, func() float64 {
			bytes, _ := ram.OwnBytes(os.Getpid())
			return float64(bytes)
		}))
	}
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func (m *metrics) instrumentWorkerEvents(e worker.Events) worker.Events {
	batch, bad, kept, device := e.Batch, e.Bad, e.Kept, e.Device
	e.Device = func(job string, err error) {
		m.deviceFailures.WithLabelValues(job).Inc()
		if device != nil {
			device(job, err)
		}
	}
	e.Batch = func(job string, partition, rows int, took, compute time.Duration) {
		m.rows.WithLabelValues(job).Add(float64(rows))
		m.batches.WithLabelValues(job).Inc()
		m.batchSeconds.WithLabelValues(job).Observe(took.Seconds())
		if batch != nil {
			batch(job, partition, rows, took, compute)
		}
	}
	e.Bad = func(job, cause string, rows int) {
		m.badRows.WithLabelValues(job, cause).Add(float64(rows))
		if bad != nil {
			bad(job, cause, rows)
		}
	}
	e.Kept = func(job string, rows int) {
		m.keptRows.WithLabelValues(job).Add(float64(rows))
		if kept != nil {
			kept(job, rows)
		}
	}
	return e
}

// setPartitionLag sets the lag metrics of a job's partitions. If all is nil, the job now runs elsewhere and its series are removed.
func (m *metrics) setPartitionLag(job string, all []jobs.Lag) {
	if all == nil {
		m.lagRows.DeletePartialMatch(prometheus.Labels{"job": job})
		m.lagSeconds.DeletePartialMatch(prometheus.Labels{"job": job})
	}
	for p, l := range all {
		m.lagRows.WithLabelValues(job, strconv.Itoa(p)).Set(float64(l.Rows))
		m.lagSeconds.WithLabelValues(job, strconv.Itoa(p)).Set(l.Seconds)
	}
}

func (m *metrics) instrumentPipeEvents() pipe.Events {
	return pipe.Events{
		Moved: func(name string, read, written int64) {
			m.pipeRead.WithLabelValues(name).Add(float64(read))
			m.pipeWritten.WithLabelValues(name).Add(float64(written))
		},
		Behind: m.setPartitionLag,
	}
}

func (m *metrics) instrumentTrainerEvents(e trainer.Events) trainer.Events {
	behind := e.Behind
	e.Behind = func(job string, all []jobs.Lag) {
		m.setPartitionLag(job, all)
		if behind != nil {
			behind(job, all)
		}
	}
	led, rewound, committed, letters, noticed := e.Led, e.Rewound, e.Committed, e.DeadLettered, e.Noticed
	e.Noticed = func(job, kind string, n int) {
		m.notices.WithLabelValues(job, kind).Set(float64(n))
		if noticed != nil {
			noticed(job, kind, n)
		}
	}
	e.DeadLettered = func(job string, rows int) {
		m.letters.WithLabelValues(job).Add(float64(rows))
		if letters != nil {
			letters(job, rows)
		}
	}
	e.Led = func(leads bool) {
		m.leads.Set(map[bool]float64{true: 1}[leads])
		if led != nil {
			led(leads)
		}
	}
	e.Rewound = func(job string, generation uint64) {
		m.rewinds.WithLabelValues(job).Inc()
		if rewound != nil {
			rewound(job, generation)
		}
	}
	e.Committed = func(job string, number int64, cut tidemill.Cut, examples int64, took, stall time.Duration) {
		m.snapshots.WithLabelValues(job).Inc()
		m.snapshotAt.WithLabelValues(job).SetToCurrentTime()
		m.snapshotSeconds.WithLabelValues(job).Observe(took.Seconds())
		m.stallSeconds.WithLabelValues(job).Observe(stall.Seconds())
		if committed != nil {
			committed(job, number, cut, examples, took, stall)
		}
	}
	return e
}

func (m *metrics) instrumentJudgeEvents(e judge.Events, hint func(tidemill.Champion)) judge.Events {
	decided, champion := e.Decided, e.Champion
	e.Decided = func(d tidemill.Decision) {
		m.decisions.WithLabelValues(d.Model, d.Decision).Inc()
		if decided != nil {
			decided(d)
		}
	}
	var kinds sync.Map // maps each model to the Kind field of its last champion record
	e.Champion = func(c tidemill.Champion) {
		switches := m.switches.WithLabelValues(c.Model)
		was, known := kinds.Swap(c.Model, c.Kind)
		if !known {
			was = gate.KindGate
		}
		if c.By == "gate" && was != c.Kind {
			switches.Inc()
		}
		m.championAt.WithLabelValues(c.Model).SetToCurrentTime()
		hint(c)
		if champion != nil {
			champion(c)
		}
	}
	return e
}

// psCollector reads the parameter server's counters on each scrape.
type psCollector struct{ n *Node }

var (
	psShards   = prometheus.NewDesc("tidemill_ps_shards", "Shards owned by this parameter server.", []string{"job"}, nil)
	psRows     = prometheus.NewDesc("tidemill_ps_rows", "Rows held in sparse tables.", []string{"job"}, nil)
	psDeclined = prometheus.NewDesc("tidemill_ps_declined_total", "Updates of ids that had no row and were not admitted.", []string{"job"}, nil)
	psOverflow = prometheus.NewDesc("tidemill_ps_overflow_total", "Updates that went to a fallback row because a table was full.", []string{"job"}, nil)
	psPulled   = prometheus.NewDesc("tidemill_ps_pulled_rows_total", "Rows read for workers.", []string{"job"}, nil)
	psPushed   = prometheus.NewDesc("tidemill_ps_pushed_rows_total", "Rows whose gradients were applied.", []string{"job"}, nil)
	psExamples = prometheus.NewDesc("tidemill_ps_examples", "Examples applied.", []string{"job"}, nil)
	psRound    = prometheus.NewDesc("tidemill_ps_round", "Last round applied.", []string{"job"}, nil)
	psSerial   = prometheus.NewDesc("tidemill_ps_serial_seconds_total", "Time spent on work that several cores cannot share.", []string{"job"}, nil)
)

// Describe implements prometheus.Collector.
func (psCollector) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{psShards, psRows, psOverflow, psDeclined, psPulled, psPushed, psExamples, psRound, psSerial} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (p psCollector) Collect(c chan<- prometheus.Metric) {
	s := p.n.local.ps.Load()
	if s == nil {
		return
	}
	for _, job := range s.Jobs() {
		st, err := s.Counts(context.Background(), job)
		if err != nil {
			continue
		}
		for d, v := range map[*prometheus.Desc]float64{
			psShards: float64(st.Shards), psRows: float64(st.Rows), psExamples: float64(st.Examples), psRound: float64(st.Round),
		} {
			c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, job)
		}
		for d, v := range map[*prometheus.Desc]int64{psOverflow: st.Overflow, psDeclined: st.Declined, psPulled: st.Pulled, psPushed: st.Pushed} {
			c <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), job)
		}
		c <- prometheus.MustNewConstMetric(psSerial, prometheus.CounterValue, st.Serial.Seconds(), job)
	}
}

// membershipCollector reads the gossip membership on each scrape.
type membershipCollector struct{ n *Node }

var (
	clusterMembers = prometheus.NewDesc("tidemill_cluster_members", "Members of the cluster that this node sees, itself among them, by role.", []string{"role"}, nil)
	clusterView    = prometheus.NewDesc("tidemill_cluster_view", "Hash of the members' names. Nodes that see the same members report the same value.", nil, nil)
)

// Describe implements prometheus.Collector.
func (membershipCollector) Describe(c chan<- *prometheus.Desc) {
	c <- clusterMembers
	c <- clusterView
}

// Collect implements prometheus.Collector.
func (k membershipCollector) Collect(c chan<- prometheus.Metric) {
	if k.n.cluster == nil {
		return
	}
	roles := map[string]float64{}
	view := fnv.New32a()                      // a 32-bit hash fits exactly in a float64
	for _, m := range k.n.cluster.Members() { // Members is sorted, so the hash is deterministic
		_, _ = view.Write(append([]byte(m.ID), 0))
		for _, r := range m.Roles {
			roles[r]++
		}
	}
	for _, r := range append(DefaultRoles(), RoleStore) {
		c <- prometheus.MustNewConstMetric(clusterMembers, prometheus.GaugeValue, roles[r], r)
	}
	c <- prometheus.MustNewConstMetric(clusterView, prometheus.GaugeValue, float64(view.Sum32()))
}
