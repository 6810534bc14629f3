package machines

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// patience limits each test.
const patience = 5 * time.Minute

// A site is a cluster of child processes. Its first node hosts the stream, and receives all commands.
type site struct {
	t        *testing.T
	program  string
	dir      string
	deadline time.Time
	head     *launch.ChildNode
}

func newSite(t *testing.T) *site {
	program := os.Getenv("TIDEMILL_TEST_TENSORFLOW")
	if program == "" {
		t.Skip("it needs a program with the engine tensorflow; run bash .ci/run cores gpu")
	}
	return &site{t: t, program: program, dir: t.TempDir(), deadline: time.Now().Add(patience)}
}

func (s *site) context() context.Context {
	ctx, cancel := context.WithDeadline(s.t.Context(), s.deadline)
	s.t.Cleanup(cancel)
	return ctx
}

// launch starts a node with further environment variables. A node that is not named head joins that one.
func (s *site) launch(name string, env []string, flags ...string) *launch.ChildNode {
	s.t.Helper()
	flags = append(flags, "--id", name)
	if name != "head" {
		flags = append(flags, "--join", s.head.Info().Gossip)
	}
	return launchtest.StartChild(s.t, launch.Command{
		Program: s.program, DataDir: filepath.Join(s.dir, name), Name: name, Flags: flags, Wrapper: append([]string{"env"}, env...),
	})
}

// start is like launch, and waits until the node is ready.
func (s *site) start(name string, env []string, flags ...string) *launch.ChildNode {
	s.t.Helper()
	n := s.launch(name, env, flags...)
	launchtest.WaitReady(s.t, n)
	if name == "head" {
		s.head = n
	}
	return n
}

func (s *site) stop(n *launch.ChildNode) {
	s.t.Helper()
	if err := n.Stop(s.context()); err != nil {
		s.t.Fatal(err)
	}
}

// try runs a command on the first node's data directory, and returns all of its output.
func (s *site) try(env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(s.context(), s.program, append(args, "--data-dir", filepath.Join(s.dir, "head"))...)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *site) run(args ...string) string {
	s.t.Helper()
	out, err := s.try(nil, args...)
	if err != nil {
		s.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return out
}

func (s *site) write(name string, content []byte) string {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), content, 0o600); err != nil {
		s.t.Fatal(err)
	}
	return name
}

// produce appends rows in which the team mostly follows from the user and the item.
func (s *site) produce(rows, partitions int) {
	s.t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	csv := []byte("user,item,team\n")
	for range rows {
		user, item := r.IntN(12), r.IntN(6)
		csv = fmt.Appendf(csv, "%d,%d,t%d\n", user, item, (user/4+item/5+r.IntN(8)/7)%3)
	}
	s.run("produce", "tickets", s.write("tickets.csv", csv), "--partitions", fmt.Sprint(partitions))
}

// kerasModel is the part of a job file that selects the stored graph.
const kerasModel = "architecture: {kind: graph, file: teams.graph}\n"

// submit starts a job on the rows of produce. keys are further keys of its job file.
func (s *site) submit(job, keys string, flags ...string) {
	s.t.Helper()
	for _, name := range []string{"teams.graph", "pytorch.graph"} {
		graph, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			s.t.Fatal(err)
		}
		s.write(name, graph)
	}
	const form = "model: %s\nstream: {topic: tickets}\nlabel: {column: team, type: multiclass, classes: [t0, t1, t2]}\n%s"
	s.run(append([]string{"submit", s.write(job+".yaml", fmt.Appendf(nil, form, job, keys))}, flags...)...)
}

// await returns the status of a job once it satisfies a condition. It fails the test if the job fails first.
func (s *site) await(job string, holds func(jobs.Status) bool) jobs.Status {
	s.t.Helper()
	st, err := s.head.Await(s.context(), job, holds)
	if err != nil {
		s.t.Fatalf("%v\n%+v\n%s", err, st.Problems, s.head.Tail(20))
	}
	return st
}

func finished(st jobs.Status) bool { return st.State == tidemill.JobFinished && !st.Judging }

// problem returns the text of a job's problem of one kind, or "".
func problem(st jobs.Status, kind string) string {
	if at := slices.IndexFunc(st.Problems, func(p jobs.Problem) bool { return p.Kind == kind }); at >= 0 {
		return st.Problems[at].What
	}
	return ""
}

// until waits for a condition.
func (s *site) until(what string, holds func() bool) {
	s.t.Helper()
	for ctx := s.context(); !holds(); {
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			s.t.Fatalf("waited in vain until %s\n%s", what, s.head.Tail(20))
		}
	}
}

// predict returns a replica's probabilities of the three teams for one row, from the version that a job's status
// names as its champion.
func predict(ctx context.Context, n *launch.ChildNode, st jobs.Status) ([]float64, error) {
	url := fmt.Sprintf("http://%s/v1/models/%s/versions/%d:predict", n.Info().HTTP, st.Model, st.Champion)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(`{"instances": [{"user": 5, "item": 1}]}`))
	if err != nil {
		return nil, err
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	var answer struct{ Predictions [][]float64 }
	if err != nil || json.Unmarshal(body, &answer) != nil || len(answer.Predictions) != 1 {
		return nil, fmt.Errorf("%s: %s", resp.Status, body)
	}
	return answer.Predictions[0], nil
}

// firstPrediction waits until a replica serves a job's champion, and returns its answer.
func (s *site) firstPrediction(n *launch.ChildNode, st jobs.Status) (answer []float64) {
	s.t.Helper()
	s.until("model "+st.Model+" serves", func() bool {
		answer, _ = predict(s.t.Context(), n, st)
		return answer != nil
	})
	return answer
}

// compileLibrary builds a C file of testdata as a shared library, and returns its path.
func (s *site) compileLibrary(name string) string {
	s.t.Helper()
	library := filepath.Join(s.dir, name+".so")
	if out, err := exec.Command("cc", "-O1", "-w", "-fPIC", "-shared", "-o", library, "testdata/"+name+".c").CombinedOutput(); err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	return library
}

// children returns the ids of the processes that a node has started. These are its scoring processes.
func children(n *launch.ChildNode) (ids []string) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", n.PID()))
	for _, list := range lists {
		text, _ := os.ReadFile(list) // a thread may have ended
		ids = append(ids, strings.Fields(string(text))...)
	}
	return ids
}
