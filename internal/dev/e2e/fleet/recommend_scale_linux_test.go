package fleet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/process"
)

// shop generates the events of a shop whose visitors keep changing. A visit has ten events on average.
type shop struct {
	r        *rand.Rand
	items    int  // the size of the lasting catalogue
	novelty  bool // whether two in five events have an item that has never occurred
	rows     int
	visitors [2000]struct{ id, last int }
}

func (s *shop) appendEvents(dst []byte, n int) []byte {
	for range n {
		s.rows++
		v := &s.visitors[s.r.IntN(len(s.visitors))]
		if v.id == 0 || s.r.IntN(10) == 0 {
			v.id = s.rows
		}
		switch kind := s.r.Float64(); {
		case kind < 0.4 && s.novelty:
			v.last = s.items + s.rows
		case kind < 0.4:
			v.last = s.r.IntN(s.items)
		case kind < 0.7:
			v.last = (v.last*31 + 7) % s.items
		default:
			v.last = int(math.Pow(float64(s.items), s.r.Float64())) - 1
		}
		dst = fmt.Appendf(dst, "%d,u%d,i%d\n", 1_500_000_000+25*s.rows, v.id, v.last)
	}
	return dst
}

// A measuredNode is a node with all roles.
type measuredNode struct {
	*testing.T
	program, dir, http string
	pid                int
}

func startMeasuredNode(t *testing.T, program string) *measuredNode {
	n := &measuredNode{T: t, program: program, dir: t.TempDir()}
	child := launchtest.StartChild(t, launch.Command{Program: program, DataDir: n.dir, Flags: []string{"--queue-timeout", "-1s"}})
	launchtest.WaitReady(t, child)
	n.http, n.pid = "http://"+child.Info().HTTP, child.PID()
	return n
}

func (n *measuredNode) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *measuredNode) run(args ...string) []byte {
	n.Helper()
	out, err := process.Run(n.Context(), n.program, append(args, "--data-dir", n.dir)...)
	n.must(err)
	return out
}

func (n *measuredNode) metric(name string) (sum float64) {
	metrics, err := process.Scrape(n.Context(), n.http+"/metrics")
	n.must(err)
	for _, m := range metrics {
		if m.Name == name {
			sum += m.Value
		}
	}
	return sum
}

// cpuSeconds returns the node's user and system time. It does not scrape the metrics, because a scrape reads part of an ended job's
// last snapshot, and that would count as the cost of the requests.
func (n *measuredNode) cpuSeconds() (sum float64) {
	const ticksPerSecond = 100
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.pid))
	n.must(err)
	for _, text := range regexp.MustCompile(`\) (?:\S+ ){11}(\d+) (\d+) `).FindSubmatch(stat)[1:] {
		ticks, err := strconv.ParseFloat(string(text), 64)
		n.must(err)
		sum += ticks / ticksPerSecond
	}
	return sum
}

// megabytes returns the resident memory, without the pages of files.
func (n *measuredNode) megabytes() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.pid))
	n.must(err)
	kilobytes, err := strconv.ParseFloat(string(regexp.MustCompile(`RssAnon:\s*(\d+)`).FindSubmatch(status)[1]), 64)
	n.must(err)
	return kilobytes * 1024 / 1e6
}

func (n *measuredNode) post(path string, request, answer any) {
	n.Helper()
	body, err := json.Marshal(request)
	n.must(err)
	response, err := http.Post(n.http+path, "application/json", bytes.NewReader(body))
	n.must(err)
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	n.must(err)
	if response.StatusCode != http.StatusOK {
		n.Fatalf("%s: %s", response.Status, body)
	}
	n.must(json.Unmarshal(body, answer))
}

// catalogueSize returns the number of items that the served model knows.
func (n *measuredNode) catalogueSize() float64 {
	var answer struct{ Outputs []struct{ Data []float64 } }
	n.post("/v2/models/shop/infer", map[string]any{
		"inputs":  []any{map[string]any{"name": "user", "datatype": "BYTES", "shape": []int{1}, "data": []string{"new"}}},
		"outputs": []any{map[string]any{"name": "catalogue_size"}},
	}, &answer)
	return answer.Outputs[len(answer.Outputs)-1].Data[0]
}

// requestMillis returns the node's CPU time for a request with one user. One in ten users is new.
func (n *measuredNode) requestMillis(s *shop) float64 {
	began := n.cpuSeconds()
	for i, v := range &s.visitors {
		user := "u" + strconv.Itoa(v.id)
		if i%10 == 0 {
			user = "new"
		}
		var answer struct{ Predictions []struct{ Items []string } }
		n.post("/v1/models/shop:predict", map[string]any{"instances": []any{map[string]any{"user": user}}}, &answer)
		if len(answer.Predictions[0].Items) != 10 {
			n.Fatalf("user %s gets %v", user, answer)
		}
	}
	return 1000 * (n.cpuSeconds() - began) / float64(len(s.visitors))
}

// One node with all roles trains and serves a small catalogue, and one of a million items that keeps changing. The cost of a
// request does not grow with the catalogue, and the memory levels off.
func TestRecommendAtScale(t *testing.T) {
	testrun.SkipUnlessLong(t, "it trains on six million events")
	program := string(newFleet(t).bin)
	const stage = 500_000
	for _, c := range []struct{ items, stages int }{{10_000, 1}, {1_000_000, 12}} {
		t.Run(strconv.Itoa(c.items), func(t *testing.T) {
			n, file := startMeasuredNode(t, program), filepath.Join(t.TempDir(), "events.csv")
			s := &shop{r: rand.New(rand.NewPCG(1, 0)), items: c.items, novelty: c.stages > 1}
			var rows []float64
			for k := range c.stages {
				began := n.cpuSeconds()
				n.must(os.WriteFile(file, s.appendEvents([]byte("ts,user,item\n"), stage), 0o644))
				n.run("produce", "shop", file)
				if k == 0 {
					n.run("submit", "--topic", "shop", "--recommend", "item", "--by", "user")
				}
				n.run("job", "shop", "wait", "--examples", strconv.Itoa(s.rows), "--champion", "1", "--timeout", "20m")
				rows = append(rows, n.metric("tidemill_ps_rows"))
				t.Logf("%d events: %.0f per CPU second, %.0f items, %.0f parameter rows, %.0f MB", s.rows, stage/(n.cpuSeconds()-began), n.catalogueSize(), rows[k], n.megabytes())
			}
			n.run("job", "shop", "finish")
			n.run("job", "shop", "wait", "--timeout", "20m")
			rounds := make([]float64, 5) // during the first, the node may still be freeing the job's memory
			for i := range rounds {
				rounds[i] = n.requestMillis(s)
			}
			millis := report.Median(rounds)
			t.Logf("a request takes %.2f ms of CPU time, the median of %.2f", millis, rounds)
			t.Logf("%.0f MB after the job has ended\n%s", n.megabytes(), n.run("job", "shop"))
			if millis > 1 {
				t.Errorf("a request takes %.2f ms of CPU time, want at most 1", millis)
			}
			if last := len(rows) - 1; last > 3 && rows[last] > 1.1*rows[last-3] {
				t.Errorf("the number of parameter rows still grows: %.0f", rows)
			}
		})
	}
}
