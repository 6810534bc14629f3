package judge

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
)

var rewrite = flag.Bool("rewrite", false, "write the transcripts in testdata anew")

// script feeds a judge one step at a time, and records the decisions and champion records of model m.
type script struct {
	*world
	gate  tidemill.GateSpec
	rng   *rand.Rand
	cut   tidemill.Cut
	judge *Judge
	stop  func()

	mu   sync.Mutex
	text strings.Builder
}

func newScript(t *testing.T, partitions int, gate tidemill.GateSpec) *script {
	t.Helper()
	s := &script{world: newWorld(t, partitions, mem.Config{}), gate: gate, rng: rand.New(rand.NewPCG(5, 5)), cut: make(tidemill.Cut, partitions)}
	s.events.Decided = func(d tidemill.Decision) {
		if d.Model == "m" {
			var checks []string
			for _, c := range d.Evidence {
				checks = append(checks, c.Name+" "+c.Status)
			}
			s.note("v%d %s: %s [%s]", d.Version, d.Decision, d.Reason, strings.Join(checks, ", "))
		}
	}
	s.events.Champion = func(c tidemill.Champion) {
		if c.Model == "m" {
			s.note("champion: %s v%d, anchor v%d", c.Kind, c.Version, c.Anchor)
		}
	}
	s.trainsLine(tidemill.JobRunning, 0)
	s.judge, s.stop = s.judges("a", nil)
	t.Cleanup(func() { s.stop() })
	return s
}

func (s *script) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(&s.text, format+"\n", args...)
}

// settle gives the judge time to finish, including any wait for a version.
func (s *script) settle() { retry.Sleep(s.t.Context(), time.Minute) }

func (s *script) restart() {
	s.note("> the judge restarts")
	s.stop()
	s.judge, s.stop = s.judges("b", nil)
	s.settle()
}

// scaled returns a version with the weights of the test model opinion(t, 1), multiplied by a factor.
func (s *script) scaled(factor float32) *snapshot.VersionFiles {
	f := opinion(s.t, 1)
	for _, table := range f.Tables {
		for i := range table.Weights {
			table.Weights[i] *= factor
		}
	}
	probe(s.t, f)
	f.Spec.Gate, f.Version.Cut, f.Version.Ready = s.gate, s.cut.Clone(), s.cut.Clone()
	return f
}

// load appends n rows to a partition. Their labels are drawn from the predictions of the test model, with its weights
// multiplied by the factor truth.
func (s *script) load(partition, n int, truth float32) {
	s.append(partition, drawn(s.t, predicttest.Rows(n, s.rng.Uint64()), s.scaled(truth), func(b *array.Int64Builder, p float32) { b.Append(bit(p > s.rng.Float32())) }))
	s.cut[partition] += int64(n)
}

// rows loads n rows into each partition, and lets the judge score them.
func (s *script) rows(n int, truth float32) {
	s.note("> %d rows, weights × %g", n, truth)
	for p := range s.cut {
		s.load(p, n, truth)
		s.settle()
	}
}

// version applies the changes to scaled(factor), and stores the result as a version of m.
func (s *script) version(number int64, factor float32, changes ...func(*snapshot.VersionFiles)) {
	f := s.scaled(factor)
	f.Version.Number = number
	for _, change := range changes {
		change(f)
	}
	s.note("> version %d of %s, weights × %g", number, f.Version.Model, factor)
	must(s.t, snapshot.WriteVersion(s.t.Context(), s.b, f))
	s.settle()
}

func imported(f *snapshot.VersionFiles) {
	f.Version.Job, f.Version.Lineage = "", tidemill.ImportLineage
}

func ofRival(f *snapshot.VersionFiles) {
	f.Version.Model, f.Version.Job, f.Spec.Model, f.Spec.Gate = "r", "r", "r", tidemill.GateSpec{Mode: tidemill.GateOff}
}

// rival sets the state of job r, a rival of m.
func (s *script) rival(state string) {
	s.note("> the rival is %s", state)
	value, err := json.Marshal(&tidemill.Assignment{Job: "r", Lineage: "1", State: state, Spec: predicttest.Spec("r"), RivalOf: "m"})
	must(s.t, err)
	if was, missing := s.records.Get(s.t.Context(), wire.JobPrefix+"r"); missing == nil {
		_, err = s.records.Update(s.t.Context(), was.Key, value, was.Revision)
	} else {
		_, err = s.records.Create(s.t.Context(), wire.JobPrefix+"r", value)
	}
	must(s.t, err)
	s.settle()
}

// changingLabel plays a scenario in which a model improves, breaks once, meets inverted labels, and recovers.
func changingLabel(s *script) {
	for i, step := range []struct{ version, truth float32 }{{0.3, 1}, {1, 1}, {-1, 1}, {1, 1}, {0.5, 1}, {1, -1}, {-1, -1}, {-1, -1}} {
		s.version(int64(i+1), step.version)
		s.rows(1800, step.truth)
		if i == 3 || i == 5 {
			s.restart()
		}
	}
}

// Five fixed streams must give the decisions and reasons recorded in testdata. The flag -rewrite regenerates these
// files.
func TestTranscripts(t *testing.T) {
	line := tidemill.GateSpec{Prove: tidemill.ProveLine}
	for name, c := range map[string]struct {
		gate tidemill.GateSpec
		play func(*script)
	}{
		"line":      {line, changingLabel},
		"not_worse": {tidemill.GateSpec{Prove: tidemill.ProveNotWorse}, changingLabel},
		"harm":      {tidemill.GateSpec{Prove: tidemill.ProveHarm}, changingLabel},
		"import": {line, func(s *script) {
			s.version(1, 0.3)
			s.rows(500, 1)
			s.version(2, -1, imported)
			s.version(3, 1, imported)
			s.rows(2000, 1)
			s.restart()
			s.version(4, 0.3)
			s.rows(2000, 0.2)
		}},
		"rival": {line, func(s *script) {
			s.version(1, 0.3)
			s.rival(tidemill.JobRunning)
			s.version(1, 1, ofRival)
			s.rows(2000, 1)
			s.version(2, 0.9, ofRival)
			s.rows(300, 1)
			s.restart()
			s.rows(2000, 0.2)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t, 1, c.gate) // use one partition, because several would be read in any order after a restart
				s.rows(200, 1)
				c.play(s)
				s.mu.Lock()
				defer s.mu.Unlock()
				file := filepath.Join("testdata", name+".txt")
				if *rewrite {
					must(t, os.WriteFile(file, []byte(s.text.String()), 0o644))
				}
				want, err := os.ReadFile(file)
				must(t, err)
				if s.text.String() != string(want) {
					t.Errorf("the transcript differs from %s; -rewrite stores it:\n%s", file, &s.text)
				}
			})
		})
	}
}
