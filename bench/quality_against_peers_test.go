package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/peers"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// The peers run again when the rows, the arguments or their script change, and only then.
func TestPeersCache(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
		return name
	}
	if err := peers.Unpack(dir); err != nil {
		t.Fatal(err)
	}
	// The fake Python reports its number of runs as the loss.
	env := &pythonEnv{scripts: dir, python: write("python", "#!/bin/sh\necho \"$*\" >>\"$0.runs\"\necho \"{\\\"losses\\\": {\\\"peer\\\": $(wc -l <\"$0.runs\")}}\"\n")}
	cfg := &QualityConfig{Dir: dir, Cache: t.TempDir()}
	s := dataset{Set: "table", Label: "y", IDs: []string{"shop"}}
	s.File = write("table.csv", "humid,user_id,shop,y\n1,7,3,a\n2,8,4,b\n3,7,3,a\n")
	expect := func(when, chunk string, runs float64) {
		t.Helper()
		var reply peerLosses
		p := comparisonMethod{run: func(tr *qualityTrial, ctx context.Context, _ *QualityResult) error {
			return tr.runPeers(ctx, streamPeers, &reply, "--ids", tr.idColumns(), "--chunk", chunk)
		}}
		if err := env.runQualityTrial(t.Context(), cfg, s, p, &QualityResult{}); err != nil || reply.Losses["peer"] != runs {
			t.Fatalf("%s: the result of run %v, want that of run %v: %v", when, reply.Losses["peer"], runs, err)
		}
	}
	expect("at first", "50", 1)
	expect("again", "50", 1)
	expect("with other arguments", "1", 2)
	expect("with the first arguments", "50", 1)
	write("boosting.py", "# changed")
	expect("with another imported script", "50", 3)
	write("table.csv", "humid,user_id,shop,y\n1,7,3,a\n2,8,4,b\n4,7,3,a\n")
	env.missing = map[string]error{"boosting": errors.New("no wheel")}
	expect("with other rows", "50", 4)
	env.missing = nil
	expect("once a missing package is installed", "50", 5)
	expect("at last", "50", 5)
	if runs, _ := os.ReadFile(env.python + ".runs"); !strings.Contains(string(runs), "--ids c1,c2 ") {
		t.Errorf("user_id and shop are not the ids: %s", runs)
	}
}

// A table that is known to be a time series keeps its order, even if it appears to be sorted by its label.
func TestSeriesKeepsItsOrder(t *testing.T) {
	text := "x,y\n"
	for i := range 1000 {
		text += fmt.Sprintf("%d,%d\n", i*7919%1000, i/500)
	}
	s := dataset{File: filepath.Join(t.TempDir(), "table.csv"), Label: "y"}
	if err := os.WriteFile(s.File, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, s.InTimeOrder = range []bool{false, true} {
		p := comparisonMethod{name: "stream", run: func(tr *qualityTrial, ctx context.Context, _ *QualityResult) error {
			first, err := tr.labelledRows(ctx, 500)
			if err != nil {
				return err
			}
			defer first.Release()
			labels := tableload.Numbers(&tr.label, first)
			if kept := slices.Min(labels) == slices.Max(labels); kept != s.InTimeOrder || len(labels) != 500 {
				t.Errorf("in time order: %v; %d rows, order kept: %v", s.InTimeOrder, len(labels), kept)
			}
			return nil
		}}
		if err := new(pythonEnv).runQualityTrial(t.Context(), &QualityConfig{}, s, p, &QualityResult{}); err != nil {
			t.Fatal(err)
		}
	}
}

// A model that learned a part of a table may lack a class, order the classes differently, or have the other class as positive.
func TestPredictionsInTheTablesOrder(t *testing.T) {
	binary := &tidemill.LabelSpec{Type: tidemill.Binary, Positive: []string{"a"}, Negative: []string{"b"}}
	three := &tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}}
	for _, c := range []struct {
		label   *tidemill.LabelSpec
		classes []string
		p, want []float64
	}{
		{&tidemill.LabelSpec{Type: tidemill.Regression}, nil, []float64{7}, []float64{7}},
		{binary, []string{"b", "a"}, []float64{0.25}, []float64{0.25}},
		{binary, []string{"a", "b"}, []float64{0.25}, []float64{0.75}},
		{three, []string{"c", "a", "b"}, []float64{0.5, 0.3, 0.2}, []float64{0.3, 0.2, 0.5}},
		{three, []string{"a", "c"}, []float64{0.25}, []float64{0.75, 0, 0.25}},
	} {
		if got := reorderClassOutputs(c.label, c.classes, c.p); !slices.Equal(got, c.want) {
			t.Errorf("%v of the classes %v: %v, want %v", c.p, c.classes, got, c.want)
		}
	}
}

// The job's label delay is chunk-1 rows, because the last row of a chunk is predicted without the labels of the chunk's
// other rows.
func TestStreamJobStatesItsDelay(t *testing.T) {
	for _, chunk := range []int{1, 2, 50} {
		job, err := streamingJobSpecJSON(tidemill.LabelSpec{Column: "y", Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}}, chunk)
		if err != nil {
			t.Fatal(err)
		}
		doc, err := spec.Parse(job, "the job")
		if err != nil {
			t.Fatal(err)
		}
		if l := doc.Spec.Label; l.Delay.Rows != int64(chunk-1) || len(l.Classes) != 3 {
			t.Errorf("chunks of %d: %+v", chunk, l)
		}
	}
}

func TestQualityRefusesBadSettings(t *testing.T) {
	for _, cfg := range []QualityConfig{{Protocols: []string{"holdout", "streams"}}, {Chunk: -1}, {StreamRows: streamFirst}} {
		if _, err := Quality(t.Context(), cfg); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}
