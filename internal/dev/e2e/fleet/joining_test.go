//go:build linux

package fleet

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// TestJoining grows a cluster of processes to the sizes in TIDEMILL_TEST_NODES, such as 50,100,200, and prints what each size
// costs. A tenth of the nodes are parameter servers, and there is a job of ten partitions for every ten nodes. The stream is a
// separate NATS server, which counts its messages. The programs are named as for TestHighAvailability.
func TestJoining(t *testing.T) {
	sizes := os.Getenv("TIDEMILL_TEST_NODES")
	if sizes == "" {
		t.Skip("TIDEMILL_TEST_NODES is not set")
	}
	g := newGrowing(t)
	file, rows := powerRows(t, 0, 200)
	fmt.Fprintln(os.Stdout, "| nodes | jobs | growing: s | messages | MB | CPU s | idle, per second: messages | kB | CPU ms | memory MB | leases lost |")
	fmt.Fprintln(os.Stdout, strings.Repeat("|--:", 11)+"|")
	jobs := 0
	for size := range strings.SplitSeq(sizes, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n < 10 {
			t.Fatalf("TIDEMILL_TEST_NODES=%s: give ascending numbers from 10 on", sizes)
		}
		before := g.usage()
		g.grow(n)
		for ; jobs < n/10; jobs++ {
			name := fmt.Sprint("job-", jobs)
			g.produce(name, file, 10)
			g.submit(name, name, false, "label:", "shards: 4\nlabel:")
		}
		for j := range jobs {
			g.trained(fmt.Sprint("job-", j), rows)
		}
		grown := g.usage()
		retry.Sleep(t.Context(), 10*time.Second)
		idle := g.usage()
		s := idle.at.Sub(grown.at).Seconds()
		fmt.Fprintf(os.Stdout, "| %d | %d | %.0f | %.0f | %.1f | %.1f | %.0f | %.0f | %.0f | %.0f | %d |\n", n, jobs,
			grown.at.Sub(before.at).Seconds(), grown.messages-before.messages, (grown.bytes-before.bytes)/1e6, grown.cpu-before.cpu,
			(idle.messages-grown.messages)/s, (idle.bytes-grown.bytes)/s/1e3, (idle.cpu-grown.cpu)/s*1e3, idle.memory/1e6, idle.lost)
	}
}

// growing is a fleet that uses a separate NATS server.
type growing struct {
	*fleet
	server       *process.Process
	url, monitor string
}

func newGrowing(t *testing.T) *growing {
	ports := brokertest.FreePorts(t, 2)
	g := &growing{
		fleet: newFleet(t),
		url:   fmt.Sprint("nats://127.0.0.1:", ports[0]), monitor: fmt.Sprint("http://127.0.0.1:", ports[1], "/varz"),
	}
	var err error
	g.server, err = process.Start("nats-server", nil, os.Getenv("TIDEMILL_TEST_NATS_SERVER"),
		"--jetstream", "--store_dir", g.dataDir("nats"), "--addr", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--http_port", fmt.Sprint(ports[1]))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.server.Kill)
	g.flags = map[string][]string{"stream": {"--stream", g.url}}
	g.start("stream", "stream", "trainer")
	return g
}

// grow starts nodes, five at a time, until there are n.
func (g *growing) grow(n int) {
	for len(g.nodes) < n {
		var started []*member
		for len(started) < 5 && len(g.nodes) < n {
			name, role := fmt.Sprint("node-", len(g.nodes)), "worker"
			if len(g.nodes)%10 == 1 {
				role = "ps"
			}
			g.flags[name] = []string{"--stream", g.url}
			started = append(started, g.launch(name, role))
		}
		for _, m := range started {
			g.ready(m)
		}
	}
}

// usage holds the resources that all processes have used so far.
type usage struct {
	at              time.Time
	messages, bytes float64 // traffic to and from the NATS server
	cpu             float64 // CPU time, in seconds
	memory          float64 // current memory use in bytes, counting shared pages once
	lost            int     // number of session leases lost
}

func (g *growing) usage() usage {
	req, err := http.NewRequestWithContext(g.t.Context(), http.MethodGet, g.monitor, http.NoBody)
	if err != nil {
		g.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		g.t.Fatal(err)
	}
	defer resp.Body.Close()
	var v struct {
		InMessages  float64 `json:"in_msgs"`
		OutMessages float64 `json:"out_msgs"`
		InBytes     float64 `json:"in_bytes"`
		OutBytes    float64 `json:"out_bytes"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&v); err != nil {
		g.t.Fatal(err)
	}
	u := usage{at: time.Now(), messages: v.InMessages + v.OutMessages, bytes: v.InBytes + v.OutBytes}
	all := []*process.Process{g.server}
	for _, m := range g.nodes {
		all = append(all, m.Process)
	}
	for _, p := range all {
		const ticksPerSecond = 100
		u.cpu += g.proc(p, "stat", cpuTicks) / ticksPerSecond
	}
	for _, p := range all {
		u.memory += g.proc(p, "smaps_rollup", pssKiB) * 1024
		u.lost += strings.Count(p.Logs(), "the session lease is lost")
	}
	return u
}

var (
	cpuTicks = regexp.MustCompile(`\) (?:\S+ ){11}(\d+) (\d+) `) // matches the user and system time in /proc/PID/stat
	pssKiB   = regexp.MustCompile(`\nPss: +(\d+)`)
)

// proc sums the numbers that a pattern captures in one of a process's /proc files.
func (g *growing) proc(p *process.Process, file string, pattern *regexp.Regexp) (sum float64) {
	b, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(p.PID()), file))
	found := pattern.FindStringSubmatch(string(b))
	if found == nil {
		g.t.Fatalf("%s of process %d: %v\n%s", file, p.PID(), err, p.Tail(10))
	}
	for _, s := range found[1:] {
		n, _ := strconv.ParseFloat(s, 64) // parsing cannot fail, because the pattern matches only digits
		sum += n
	}
	return sum
}
