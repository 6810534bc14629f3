package bench

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
)

// NetworkConfig configures Network. Binary and Dir are required. The table "peers" also requires Venv.
type NetworkConfig struct {
	Binary string // the program that the nodes run
	Dir    string
	Seed   uint64
	// Tables lists the result tables to produce; default all. They are "trips" (round trips per training round),
	// "speed" (rows per second), "young" (the first rows of a new job) and "peers" (comparison with other systems).
	Tables []string
	// Models lists the models for the tables "trips" and "speed". The choices are auto, logistic, deepfm and windows
	// (logistic regression with windowed aggregates). The default is all four for "trips", and the first three for
	// "speed".
	Models []string
	// Servers lists the numbers of parameter servers to measure, which the jobs set as train.ps. With 0, two servers
	// run and the job omits train.ps. The default is 1, 2 and 4 for the table "trips", and 2 for the other tables.
	Servers []int
	// Delays lists the round-trip times to simulate. The default is 0, 0.5, 2 and 10 ms for the table "speed", and 2 ms
	// for the tables "young" and "peers".
	Delays []time.Duration
	// Staleness lists the values of train.staleness for the tables "trips" and "speed"; default 0.
	Staleness []int
	Lanes     int // value of train.lanes, and number of the topic's partitions; default 4
	Batch     int // rows per batch, of which a round has Lanes; unused by architecture auto; default 512
	Slots     int // concurrent training loops per worker; default half of the cores
	// Rounds is the number of rounds in one pass. The default is 40 for the table "trips", and 300 for "speed" (600
	// with architecture auto).
	Rounds int64
	// Rows is the number of rows in one pass. The default is 1,000,000 for the table "young", and DefaultPeerRows for
	// "peers".
	Rows int64
	Runs int // repetitions of each measurement in the table "speed"; default 3
	// Pairs is the number of passes per system. Venv is the directory of the peers' Python environment, and Python is
	// the interpreter that creates it. The field Only lists the peers to run, tensorflow or torch; default both.
	Pairs        int
	Venv, Python string
	Only         []string
	// Quick makes the defaults so small that a run only shows that the benchmark works. The default tables then exclude peers.
	Quick  bool
	Events func(Event)
	// Compared, if set, gets the results of each comparison of peers as soon as it has ended.
	Compared func([]PeerResult)
}

// Names of the result tables that Network can produce.
const (
	tableTrips = "trips"
	tableSpeed = "speed"
	tableYoung = "young"
	tablePeers = "peers"
)

const (
	// windowsModel is logistic regression with windowed aggregates.
	windowsModel = "windows"
	// networkWorkers is the number of workers in every cluster of Network.
	networkWorkers = 2
	// defaultServers is the number of parameter servers in the tables that do not vary it.
	defaultServers = 2
	// defaultDelay is the round-trip time in the tables that do not vary it.
	defaultDelay = 2 * time.Millisecond
	// autoRound is the number of rows per training round that architecture auto uses by default, from row 1,000 to row
	// 65,000.
	autoRound = 32
)

// Network measures training by several processes on this machine, with an artificial delay on the calls between them.
func Network(ctx context.Context, cfg NetworkConfig) (*report.Report, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	b := &networkBench{NetworkConfig: cfg, report: report.New("network", fmt.Sprintf(
		"Training on clicks by %d workers with %d lanes, behind a delay. Every node is a process on this machine.", networkWorkers, cfg.Lanes))}
	for _, table := range []struct {
		name string
		run  func(context.Context) error
	}{{tableTrips, b.measureRoundTrips}, {tableSpeed, b.measureThroughput}, {tableYoung, b.measureJobStart}, {tablePeers, b.comparePeers}} {
		if slices.Contains(cfg.Tables, table.name) {
			if err := table.run(ctx); err != nil {
				return nil, fmt.Errorf("network: %s: %w", table.name, err)
			}
		}
	}
	b.report.Note("All calls between nodes pass a proxy that adds half the round-trip time (rtt) in each direction, also at 0. Bandwidth is not limited. The stream and gossip are not delayed. Jobs take no snapshot while they are measured. Bytes are those to and from the parameter servers, except other-B.")
	return b.report.Done(), nil
}

func (cfg *NetworkConfig) applyDefaults() error {
	if cfg.Quick {
		setDefaultIfEmpty(&cfg.Tables, tableTrips, tableSpeed, tableYoung)
		setDefaultIfEmpty(&cfg.Models, tidemill.Logistic)
		setDefaultIfEmpty(&cfg.Servers, defaultServers)
		setDefaultIfEmpty(&cfg.Delays, 10*time.Millisecond) // the delay makes a short pass last long enough to be timed
		setDefault(&cfg.Batch, 64)
		setDefault(&cfg.Runs, 1)
		setDefault(&cfg.Pairs, 1)
	}
	tables := []string{tableTrips, tableSpeed, tableYoung, tablePeers}
	peers := []string{"tensorflow", "torch"}
	setDefaultIfEmpty(&cfg.Tables, tables...)
	setDefaultIfEmpty(&cfg.Only, peers...)
	setDefaultIfEmpty(&cfg.Staleness, 0)
	setDefault(&cfg.Lanes, 4)
	setDefault(&cfg.Batch, 512)
	setDefault(&cfg.Slots, max(1, runtime.GOMAXPROCS(0)/networkWorkers))
	setDefault(&cfg.Pairs, DefaultPeerPairs)
	cfg.Runs = repetitionsOrDefault(cfg.Runs)
	for _, list := range []struct {
		noun         string
		given, known []string
	}{{"table", cfg.Tables, tables}, {"model", cfg.Models, networkBenchModelNames()}, {"peer", cfg.Only, peers}} {
		for _, name := range list.given {
			if !slices.Contains(list.known, name) {
				return tidemill.Invalid("unknown %s %q", "use "+strings.Join(list.known, ", "), list.noun, name)
			}
		}
	}
	compares := slices.Contains(cfg.Tables, tablePeers)
	switch {
	case cfg.Binary == "" || cfg.Dir == "" || compares && cfg.Venv == "":
		return tidemill.Invalid("the program, the directory or the Python environment is missing", "set Binary and Dir, and Venv for the table peers")
	case slices.ContainsFunc(cfg.Servers, func(n int) bool { return n < 0 || n > 16 }):
		return tidemill.Invalid("%v parameter servers", "give 0 to 16", cfg.Servers)
	case slices.ContainsFunc(cfg.Delays, func(d time.Duration) bool { return d < 0 || d > 200*time.Millisecond }):
		return tidemill.Invalid("round-trip times of %v", "give 0 to 200ms", cfg.Delays)
	case slices.Min(cfg.Staleness) < -1:
		return tidemill.Invalid("a staleness of %v", "give -1 or more", cfg.Staleness)
	case cfg.Lanes < networkWorkers || cfg.Lanes%networkWorkers != 0:
		return tidemill.Invalid("%d lanes cannot be shared equally by two workers", "give 2, 4, 6 or another even number", cfg.Lanes)
	case !allPositive([]int{cfg.Batch, cfg.Slots, cfg.Pairs}) || cfg.Rounds < 0 || cfg.Rows < 0:
		return tidemill.Invalid("batch, slots, rounds, pairs or rows are negative", "give numbers above 0")
	}
	return nil
}

func networkBenchModelNames() []string {
	return []string{tidemill.Auto, tidemill.Logistic, tidemill.DeepFM, windowsModel}
}

// networkBench is one run of Network.
type networkBench struct {
	NetworkConfig
	report *report.Report
}

func (b *networkBench) logf(format string, args ...any) {
	if b.Events != nil {
		b.Events(Event{time.Since(b.report.Began), fmt.Sprintf(format, args...)})
	}
}

// jobWithFullSizeRounds returns a job whose rounds have their full size from the first row on.
func (b *networkBench) jobWithFullSizeRounds(model string, servers, staleness int) ClicksJobConfig {
	job := ClicksJobConfig{Model: model, Batch: b.Batch, Lanes: b.Lanes, Round: b.Lanes * b.Batch, PS: servers, Staleness: staleness, Snapshots: "1h"}
	switch model {
	case tidemill.Auto: // architecture auto trains one batch per round by default
		job.Batch, job.Lanes, job.Round = 0, 1, autoRound
	case windowsModel: // a job with windowed aggregates trains one batch per round
		job.Model, job.Remember, job.Lanes, job.Round = tidemill.Logistic, []int{2, 2, 2}, 1, b.Batch
	}
	return job
}

// networkBenchJob is a job and its name in the report.
type networkBenchJob struct {
	name string
	job  ClicksJobConfig
}

// jobsToMeasure returns a job with full rounds for each combination of model, number of servers and staleness. The arguments
// apply if the configuration lists no models or servers.
func (b *networkBench) jobsToMeasure(models []string, servers ...int) []networkBenchJob {
	var out []networkBenchJob
	for _, model := range listOrDefault(b.Models, models...) {
		for _, n := range listOrDefault(b.Servers, servers...) {
			for _, staleness := range b.Staleness {
				out = append(out, networkBenchJob{fmt.Sprintf("model=%s/ps=%d/staleness=%d", model, n, staleness), b.jobWithFullSizeRounds(model, n, staleness)})
			}
		}
	}
	return out
}

// listOrDefault returns list, or def if list is empty.
func listOrDefault[T any](list []T, def ...T) []T {
	setDefaultIfEmpty(&list, def...)
	return list
}

// milliseconds converts a duration to milliseconds.
func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// measureRoundTrips measures the number of network round trips and bytes per training round.
func (b *networkBench) measureRoundTrips(ctx context.Context) error {
	var names, labels []string
	counted := b.sizeOrDefault(b.Rounds, 40, 10)
	for _, c := range b.jobsToMeasure(networkBenchModelNames(), 1, 2, 4) {
		var m map[string]float64
		err := b.withCluster(ctx, c.job, (warmRounds+counted+spareRounds)*int64(c.job.Round), 0, func(ctx context.Context, d *delayProxiedJob) (err error) {
			m, err = d.countNetworkRoundTrips(ctx, int64(c.job.Round), counted)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		names, labels = append(names, "trips/"+c.name), append(labels, strings.TrimPrefix(c.name, "model="))
		b.report.Add("trips/"+c.name, counted, m)
		b.logf("trips %s: %.2f round trips and %.0f kB per round, %.0f %% at the busiest server", c.name, m["trips/round"], m["B/round"]/1e3, 100*m["busiest-share"])
	}
	b.report.Plots = append(b.report.Plots, report.Plot{
		Title: "Round trips per round", YLabel: "round trips", Categories: labels, Series: []report.Series{plotSeriesOfMedians(b.report, "", names, nil, "trips/round")},
	})
	b.report.Note("trips: the proxy holds all bytes until every process is idle, and then delivers them together. Two such steps are one round trip.")
	return nil
}

// measureThroughput measures rows per second at each delay.
func (b *networkBench) measureThroughput(ctx context.Context) error {
	delays := slices.Sorted(slices.Values(listOrDefault(b.Delays, 0, 500*time.Microsecond, 2*time.Millisecond, 10*time.Millisecond)))
	plot := report.Plot{Title: "Rows per second behind a delay", XLabel: "round-trip time, ms", YLabel: "rows/s"}
	for _, c := range b.jobsToMeasure(networkBenchModelNames()[:3], defaultServers) {
		rounds := int64(300)
		if c.job.Model == tidemill.Auto {
			rounds *= 2 // run more rounds, because the architecture auto has small rounds
		}
		rows := b.sizeOrDefault(b.Rounds, rounds, 60) * int64(c.job.Round)
		var names []string
		var x []float64
		for _, delay := range delays {
			names, x = append(names, fmt.Sprintf("speed/%s/rtt=%gms", c.name, milliseconds(delay))), append(x, milliseconds(delay))
		}
		for range b.Runs {
			undelayed := 0.0 // this run's rows per second without a network delay
			for i, delay := range delays {
				var s clusterCounterDiff
				err := b.withCluster(ctx, c.job, rows, delay, func(ctx context.Context, d *delayProxiedJob) (err error) {
					s, err = d.measureSteadyState(ctx)
					return err
				})
				if err != nil {
					return fmt.Errorf("%s: %w", names[i], err)
				}
				m := s.metrics()
				m["ms/round"] = 1e3 * float64(c.job.Round) / m["rows/s"]
				if delay == 0 {
					undelayed = m["rows/s"]
				}
				if undelayed > 0 {
					m["of-no-delay"] = m["rows/s"] / undelayed
				}
				b.report.Add(names[i], s.rows, m)
				b.logf("%s: %.0f rows/s", names[i], m["rows/s"])
			}
		}
		plot.Series = append(plot.Series, plotSeriesOfMedians(b.report, c.name, names, x, "rows/s"))
	}
	b.report.Plots = append(b.report.Plots, plot)
	b.report.Note("speed: rounds have their full size, and the time runs from the first trained round to the last. of-no-delay divides by the rows/s without delay in the same run. cpu-ns/row includes the proxy.")
	return nil
}

// measureJobStart measures the start of a DeepFM job, during which its training rounds grow from a size of one row.
func (b *networkBench) measureJobStart(ctx context.Context) error {
	rows := b.sizeOrDefault(b.Rows, 1_000_000, 30)
	for _, servers := range listOrDefault(b.Servers, defaultServers) {
		for _, delay := range listOrDefault(b.Delays, defaultDelay) {
			name := fmt.Sprintf("young/model=deepfm/ps=%d/rtt=%gms", servers, milliseconds(delay))
			job := ClicksJobConfig{Model: tidemill.DeepFM, Batch: b.Batch, Lanes: b.Lanes, FromOneRow: true, PS: servers, Snapshots: "1h"}
			var s clusterCounterDiff
			err := b.withCluster(ctx, job, rows, delay, func(ctx context.Context, d *delayProxiedJob) (err error) {
				s, err = d.measureUntilTrained(ctx, d.submitted)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			b.report.Add(name, rows, mergeMetrics(s.metrics(), map[string]float64{"seconds": s.seconds, "MB": float64(s.totalPSTrafficBytes()) / 1e6}))
			b.logf("%s: %d rows in %.1f s, %.0f MB", name, rows, s.seconds, float64(s.totalPSTrafficBytes())/1e6)
		}
	}
	b.report.Note(fmt.Sprintf("young: the first %d rows of a job whose rounds grow from one row, as they do by default. The time runs from the submission.", rows))
	return nil
}

// sizeOrDefault returns a configured size, or else the default for a normal or a quick run.
func (b *networkBench) sizeOrDefault(configured, normal, quick int64) int64 {
	switch {
	case configured > 0:
		return configured
	case b.Quick:
		return quick
	}
	return normal
}
