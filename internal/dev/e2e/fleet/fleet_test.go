package fleet

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/examples"
	"github.com/tidemill/tidemill/internal/dev/faultnet"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/jobs"
)

// program is the command under test.
var program = proctest.SharedBinary{Package: "github.com/tidemill/tidemill/cmd/tidemill"}

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	defer program.Remove()
	m.Run()
}

// waitTimeout limits every wait. It is only a safety net, and no test result depends on its value.
const waitTimeout = 3 * time.Minute

// fleet is a cluster of processes on this machine, each with a data directory of its own.
type fleet struct {
	t           *testing.T
	bin         proctest.Binary
	dir         string
	net         *proctest.FaultNetwork // fault-injecting network between the nodes; nil if they dial each other directly
	nodes       map[string]*member
	ports       map[string]*ports   // addresses of each node; used only with the fault-injecting network
	names       []string            // node names, in the order of their first start
	commandNode string              // name of the node that commands connect to
	certs       string              // directory with the certificates; empty if the cluster does not use TLS
	flags       map[string][]string // additional command-line flags, by node
}

// member is one process of a fleet.
type member struct {
	*launch.ChildNode
	t     *testing.T
	roles []string
	rpc   string // RPC address at which the test reaches the node, even while it is cut off
}

// ports holds the addresses of a node whose traffic passes through the fault-injecting network.
type ports struct{ rpc, gossip, stream faultnet.ForwardedPort }

// newFleet returns a fleet without nodes. It runs the executable that TIDEMILL_TEST_PROGRAM names, or else builds one.
func newFleet(t *testing.T) *fleet {
	t.Helper()
	bin := proctest.Binary(os.Getenv("TIDEMILL_TEST_PROGRAM"))
	if bin == "" {
		bin = program.Binary(t)
	}
	return &fleet{t: t, bin: bin, dir: t.TempDir(), nodes: map[string]*member{}, ports: map[string]*ports{}}
}

// start starts a node and waits until it is ready. A restarted node reuses its data directory. All nodes except the
// first join the node named stream.
func (f *fleet) start(name string, roles ...string) *member {
	f.t.Helper()
	m := f.launch(name, roles...)
	f.ready(m)
	return m
}

// launch starts a node's process, and returns without waiting until the node is ready.
func (f *fleet) launch(name string, roles ...string) *member {
	f.t.Helper()
	var args []string
	if len(roles) > 0 {
		args = append(args, "--role", strings.Join(roles, ","))
	}
	if first, ok := f.nodes["stream"]; ok && name != "stream" {
		args = append(args, "--join", first.Info().Gossip)
	}
	if f.certs != "" {
		of := rpc.NodeCert
		if len(roles) == 1 {
			of = roles[0]
		}
		args = append(append(args, f.certFlags(of)...), "--gossip-key", filepath.Join(f.certs, "gossip.key"))
	}
	args = append(args, f.flags[name]...)
	m := &member{t: f.t, roles: roles}
	if f.net != nil {
		p := f.ports[name]
		if p == nil {
			p = &ports{rpc: f.net.Listen(f.t, name, false), gossip: f.net.Listen(f.t, name, true)}
			if name == "stream" {
				p.stream = f.net.Listen(f.t, name, false)
			}
			f.ports[name] = p
		}
		m.rpc = p.rpc.Inside
		args = append(args, "--rpc", p.rpc.Inside, "--advertise-rpc", p.rpc.Outside, "--gossip", p.gossip.Inside, "--advertise", p.gossip.Outside)
		if name == "stream" {
			args = append(args, "--stream-listen", p.stream.Inside, "--advertise-stream", p.stream.Outside)
		}
	}
	m.ChildNode = f.startChild(name, args)
	if f.net != nil {
		f.net.Host(name, m.PID())
	}
	if f.nodes[name] == nil {
		f.names = append(f.names, name)
	}
	f.nodes[name] = m
	if f.commandNode == "" {
		f.commandNode = name
	}
	return m
}

// startChild starts a node's process with the given flags.
func (f *fleet) startChild(name string, flags []string) *launch.ChildNode {
	f.t.Helper()
	return launchtest.StartChild(f.t, launch.Command{Program: string(f.bin), DataDir: f.dataDir(name), Flags: flags, Name: name})
}

// stop shuts the node down with SIGTERM. The test fails unless the node exits cleanly.
func (m *member) stop() {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), waitTimeout)
	defer cancel()
	if err := m.Stop(ctx); err != nil {
		m.t.Errorf("node %s did not shut down cleanly: %v", m.Info().ID, err)
	}
}

func (f *fleet) ready(m *member) {
	f.t.Helper()
	launchtest.WaitReady(f.t, m)
	if m.rpc == "" {
		m.rpc = m.Info().RPC
	}
}

func (f *fleet) dataDir(name string) string { return filepath.Join(f.dir, name) }

// streamURL returns the URL at which the test reaches the stream.
func (f *fleet) streamURL() string {
	if p := f.ports["stream"]; p != nil {
		return "nats://" + p.stream.Inside
	}
	return f.nodes["stream"].Info().Stream
}

// runJSON runs a command with --json, and decodes its output into v unless v is nil.
func (f *fleet) runJSON(v any, args ...string) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), waitTimeout)
	defer cancel()
	args = append(args, "--json")
	if f.certs != "" && !slices.Contains(args, "--tls-cert") {
		args = append(args, f.certFlags(rpc.RoleAdmin)...)
	}
	out, err := f.bin.Run(ctx, args...)
	if err == nil && v != nil {
		err = json.Unmarshal(out, v)
	}
	return err
}

// produce appends the rows of a file to a topic.
func (f *fleet) produce(topic, file string, partitions int) {
	f.t.Helper()
	if err := f.runJSON(nil, "produce", topic, file, "--partitions", fmt.Sprint(partitions), "--stream-url", f.streamURL()); err != nil {
		f.t.Fatal(err)
	}
}

// submit starts a job of the power example. edits holds pairs of old and new text to replace in its spec.
func (f *fleet) submit(model, topic string, untilEnd bool, edits ...string) {
	f.t.Helper()
	f.submitYAML(powerJob(f.t, append([]string{"model: power", "model: " + model, "topic: power", "topic: " + topic}, edits...)...), untilEnd)
}

// submitYAML starts a job.
func (f *fleet) submitYAML(text string, untilEnd bool) {
	f.t.Helper()
	file := filepath.Join(f.t.TempDir(), "job.yaml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		f.t.Fatal(err)
	}
	args := []string{"submit", file, "--server", f.nodes[f.commandNode].rpc}
	if untilEnd {
		args = append(args, "--until-end")
	}
	if err := f.runJSON(nil, args...); err != nil {
		f.t.Fatal(err)
	}
}

// fullRounds returns edits to the power example's job. They split each optimizer step into the given number of parallel
// batches (lanes), each of one row.
func fullRounds(lanes int, more ...string) []string {
	return append([]string{"batch: 1,", fmt.Sprintf("batch: 1, lanes: %d, round: %[1]d, first_batch: %[1]d,", lanes)}, more...)
}

// job returns a job's status.
func (f *fleet) job(name string) (jobs.Status, error) {
	var st jobs.Status
	err := f.runJSON(&st, "job", name, "--server", f.nodes[f.commandNode].rpc)
	return st, err
}

// wait runs `job NAME wait` with the given flags and returns the job's status. It retries while the cluster has no
// leader.
func (f *fleet) wait(name string, flags ...string) jobs.Status {
	f.t.Helper()
	var st jobs.Status
	var err error
	before := time.Now()
	late := func() bool { return time.Since(before) > waitTimeout }
	proctest.Until(f.t, 2*waitTimeout, "an answer about job "+name, func() bool {
		args := append([]string{"job", name, "wait", "--timeout", "1m", "--server", f.nodes[f.commandNode].rpc}, flags...)
		if err = f.runJSON(&st, args...); err == nil {
			return true
		}
		now, jerr := f.job(name)
		over := jerr == nil && (now.State == tidemill.JobFailed || now.State == tidemill.JobCancelled)
		if over || late() {
			f.t.Fatalf("job %s is %s (%s), %d examples, generation %d, shards %v: %v", name, now.State, now.Reason, now.Examples, now.Generation, now.Shards, err)
		}
		return false
	})
	return st
}

func (f *fleet) finished(name string) jobs.Status {
	f.t.Helper()
	return f.wait(name, "--state", tidemill.JobFinished)
}

func (f *fleet) trained(name string, examples int) jobs.Status {
	f.t.Helper()
	return f.wait(name, "--examples", fmt.Sprint(examples))
}

// metrics reads a node's metrics. It returns nil if the node does not answer.
func (f *fleet) metrics(name string) process.Metrics {
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
	defer cancel()
	m, err := f.scrape(ctx, name)
	if err != nil {
		return nil
	}
	return m
}

func (f *fleet) scrape(ctx context.Context, name string) (process.Metrics, error) {
	if f.certs == "" {
		return process.Scrape(ctx, "http://"+f.nodes[name].Info().HTTP+"/metrics")
	}
	config, err := f.security(rpc.RoleClient).ClientTLS()
	if err != nil {
		return nil, err
	}
	cfg, err := config()
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}}
	return process.ScrapeWithClient(ctx, client, "https://"+f.nodes[name].Info().HTTP+"/metrics")
}

func (f *fleet) security(name string) rpc.TransportSecurity {
	file := func(s string) string { return filepath.Join(f.certs, s) }
	return rpc.TransportSecurity{Cert: file(name + ".pem"), Key: file(name + "-key.pem"), CA: file("ca.pem")}
}

// certFlags returns the command-line flags that select the named certificate.
func (f *fleet) certFlags(name string) []string {
	s := f.security(name)
	return []string{"--tls-cert", s.Cert, "--tls-key", s.Key, "--tls-ca", s.CA}
}

// watchShards polls the metrics of the given parameter servers until stop is called, and records each one's highest
// shard count for a job. Polling is needed because a server drops a job once it has ended.
func (f *fleet) watchShards(job string, ps ...string) (stop func() map[string]float64) {
	f.t.Helper()
	most := map[string]float64{}
	urls := map[string]string{}
	for _, name := range ps {
		urls[name] = "http://" + f.nodes[name].Info().HTTP + "/metrics"
	}
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for {
			for name, url := range urls {
				if m, err := process.Scrape(ctx, url); err == nil {
					n := m.Sum("tidemill_ps_shards", fmt.Sprintf("job=%q", job))
					most[name] = max(most[name], n)
				}
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() map[string]float64 {
		cancel()
		<-done
		return most
	}
}

// powerJob returns the power example's job. edits holds pairs of old and new text to replace in it.
func powerJob(t *testing.T, edits ...string) string {
	t.Helper()
	data, err := examples.FS.ReadFile("power/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	for i := 0; i < len(edits); i += 2 {
		if strings.Count(text, edits[i]) != 1 {
			t.Fatalf("the power job does not have one %q", edits[i])
		}
		text = strings.Replace(text, edits[i], edits[i+1], 1)
	}
	return text
}

// powerRows writes the rows [from, to) of the power example's data to a file. It returns the file's name and its number
// of rows.
func powerRows(t *testing.T, from, to int) (file string, rows int) {
	t.Helper()
	in, err := examples.FS.Open("power/elec2.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	z, err := gzip.NewReader(in)
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), fmt.Sprintf("elec2-%d.csv", from))
	out, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	w := bufio.NewWriter(out)
	lines := bufio.NewScanner(z)
	for i := -1; i < to && lines.Scan(); i++ {
		if i >= 0 && i < from {
			continue
		}
		if i >= 0 {
			rows++
		}
		fmt.Fprintln(w, lines.Text())
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return file, rows
}

// everything is a row count that exceeds the size of the power example.
const everything = 1 << 30

// full reports whether an environment variable has the value that enables a test's full size.
func full(name, value string) bool { return os.Getenv(name) == value }
