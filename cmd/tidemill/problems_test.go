package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/page"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// troubledNode is a node with the topic t, on which a test brings about a problem.
type troubledNode struct {
	*liveNode
	t   *testing.T
	dir string
}

// cli runs a command against the node, and returns its output and its exit code.
func (n *troubledNode) cli(args ...string) (string, int) {
	var out bytes.Buffer
	code := run(n.t.Context(), append(args, "--data-dir", n.dir), strings.NewReader(""), &out, &out)
	return out.String(), code
}

func (n *troubledNode) must(args ...string) {
	n.t.Helper()
	if out, code := n.cli(args...); code != 0 {
		n.t.Fatalf("%q: %s", args, out)
	}
}

func (n *troubledNode) file(name, text string) string {
	return clitest.WriteFile(n.t, n.t.TempDir(), name, text)
}

// feed appends 3,000 rows, whose labels are changed by the pairs of strings.Replacer.
func (n *troubledNode) feed(pairs ...string) {
	n.must("produce", "t", n.file("rows.csv", strings.NewReplacer(pairs...).Replace(clitest.Table(3000))), "--id", fmt.Sprint("rows-", len(pairs)))
}

// train submits the job m with further keys, and waits until it has trained the topic's rows if it can.
func (n *troubledNode) train(topic, more string) {
	n.must("submit", n.file("m.yaml", "model: m\nstream: {topic: "+topic+"}\nlabel: {column: y}\nfeatures: [{column: x}]\narchitecture: {kind: logistic}\n"+more))
}

// serve starts a job, and waits until it has trained all rows and a version serves.
func (n *troubledNode) serve(more string) {
	n.train("t", more)
	n.must("job", "m", "wait", "--champion", "10", "--timeout", "1m")
}

func (n *troubledNode) get(path string) string {
	n.t.Helper()
	req, err := http.NewRequestWithContext(n.t.Context(), http.MethodGet, "http://"+n.Info().HTTP+path, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		n.t.Fatal(err)
	}
	return string(body)
}

// Each state in which a job or a model waits appears in job, jobs, doctor, the page, the metrics and an alert rule. Package
// jobs tests the states that a single node cannot reach.
func TestProblemsInAllViews(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it starts a node for each problem")
	for _, c := range []struct {
		name, kind, says string
		roles            []string
		cause            func(n *troubledNode)
	}{
		{"no server", jobs.ProblemWaits, "role ps", []string{"stream", "trainer", "worker", "serving"}, func(n *troubledNode) { n.train("t", "") }},
		{"no worker", jobs.ProblemWaits, "role worker", []string{"stream", "trainer", "ps", "serving"}, func(n *troubledNode) { n.train("t", "") }},
		{"paused", jobs.ProblemPaused, "paused", nil, func(n *troubledNode) {
			n.serve("")
			n.must("job", "m", "pause")
		}},
		{"failed", jobs.ProblemFailed, "failed", nil, func(n *troubledNode) { n.train("t", "where: x > 100\ntrain: {until_end: true}") }},
		{"not proven", jobs.ProblemUnserved, "are needed", nil, func(n *troubledNode) { n.train("t", "gate: {min_examples: 20000}") }},
		{"pinned", jobs.ProblemPinned, "chose it", nil, func(n *troubledNode) {
			n.serve("")
			n.must("promote", "m@10", "--why", "a test")
		}},
		{"stuck labels", jobs.ProblemStuck, "labels look stuck", nil, func(n *troubledNode) {
			n.serve("")
			n.feed(",1\n", ",0\n")
		}},
		{"inverted labels", jobs.ProblemBaseline, "baseline serves", nil, func(n *troubledNode) {
			n.serve("train: {until_end: true}")
			n.feed(",1\n", ",0\n", ",0\n", ",1\n")
		}},
		{"paused pipe", jobs.ProblemPipe, "pipe u", nil, func(n *troubledNode) {
			n.must("submit", n.file("u.sql", "INSERT INTO u SELECT * FROM t"))
			n.must("job", "u", "wait", "--examples", "3000", "--timeout", "1m")
			n.train("u", "")
			n.must("job", "u", "pause")
		}},
		{"damaged snapshot", jobs.ProblemDamaged, "cannot be read", nil, func(n *troubledNode) {
			n.serve("train: {until_end: true}")
			n.finish("m")
			chain, err := snapshot.ManifestChain(n.Bucket(), "m")
			if err != nil {
				n.t.Fatal(err)
			}
			last, _, err := chain.Last(n.t.Context())
			if err := cmp.Or(err, n.Bucket().WriteAll(n.t.Context(), chain.Name(last), []byte("damaged"), nil)); err != nil {
				n.t.Fatal(err)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := &troubledNode{t: t, dir: t.TempDir()}
			n.liveNode = startLive(t, n.dir, node.Config{Roles: c.roles, Stream: "127.0.0.1:0"})
			n.feed()
			c.cause(n)
			var p jobs.Problem
			n.until("the job has the problem", func() bool {
				var st jobs.Status
				out, _ := n.cli("job", "m", "--json")
				if json.Unmarshal([]byte(out), &st) != nil {
					return false
				}
				at := slices.IndexFunc(st.Problems, func(p jobs.Problem) bool { return p.Kind == c.kind && strings.Contains(p.What, c.says) })
				if at >= 0 {
					p = st.Problems[at]
				}
				return at >= 0
			})
			for _, args := range [][]string{{"job", "m"}, {"jobs"}, {"doctor"}} {
				out, code := n.cli(args...)
				if !strings.Contains(strings.Join(strings.Fields(out), " "), c.says) || args[0] == "doctor" && p.Severity == jobs.SeverityError && code == 0 {
					t.Errorf("%s exits with %d, and should say %q:\n%s", args[0], code, c.says, out)
				}
			}
			var state page.State
			if err := json.Unmarshal([]byte(n.get("/page/state")), &state); err != nil ||
				!slices.ContainsFunc(state.Wrong, func(a page.Problem) bool {
					return a.Model == "m" && a.Title == p.Title && strings.Contains(a.What, c.says)
				}) {
				t.Errorf("the page shows %+v: %v", state.Wrong, err)
			}
			series := fmt.Sprintf(`tidemill_job_problem{job="m",kind=%q,severity=%q} 1`, p.Kind, p.Severity)
			n.until("the metrics have "+series, func() bool { return strings.Contains(n.get("/metrics"), series) })
			if c.kind == jobs.ProblemWaits {
				n.until("the lag counts the waiting rows", func() bool {
					return strings.Contains(n.get("/metrics"), `tidemill_trainer_lag_rows{job="m",partition="0"} 3000`)
				})
			}
			if !alerts(t, p) {
				t.Errorf("no alert rule covers %+v", p)
			}
		})
	}
}

// alerts reports whether deploy/monitoring/alerts.yaml has a rule for a problem.
func alerts(t *testing.T, p jobs.Problem) bool {
	t.Helper()
	rules, err := os.ReadFile(filepath.Join("..", "..", "deploy", "monitoring", "alerts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	general := regexp.MustCompile(`tidemill_job_problem\{severity="` + p.Severity + `", kind!~"([a-z|]+)"\}`).FindSubmatch(rules)
	if general != nil && !slices.Contains(strings.Split(string(general[1]), "|"), p.Kind) {
		return true
	}
	own := map[string]string{jobs.ProblemFailed: "TidemillJobFailed", jobs.ProblemPaused: "TidemillJobPaused", jobs.ProblemBaseline: "TidemillConstantServes"}
	return own[p.Kind] != "" && bytes.Contains(rules, []byte("alert: "+own[p.Kind]))
}
