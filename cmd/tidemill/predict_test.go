package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/predict"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
)

// interrupted is a writer that calls a function before its first write.
type interrupted struct {
	text  bytes.Buffer
	first func()
}

func (w *interrupted) Write(p []byte) (int, error) {
	w.first()
	return w.text.Write(p)
}

// The serving version is replaced, and unloaded, after the first rows of the file were answered.
func TestOneVersionAnswersAFile(t *testing.T) {
	dir := t.TempDir()
	n := startLive(t, filepath.Join(dir, "node"), node.Config{})
	csv, _ := workload(t)
	path := filepath.Join(dir, "rows.csv")
	if err := os.WriteFile(path, csv, 0o644); err != nil {
		t.Fatal(err)
	}
	n.produce("t", csv)
	doc, err := spec.Parse([]byte(`{model: m, stream: {topic: t}, label: {column: class}, features: [{column: nswprice}],
architecture: {kind: logistic}, train: {until_end: true, batch: 100, snapshot: {every: 500 rows}}, gate: {mode: "off"}, serve: {max_batch: 100}}`), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	n.submit(doc)
	champion := n.finish("m")
	command := func(out *interrupted, args ...string) (int, string) {
		var errs strings.Builder
		return run(t.Context(), append(args, "--data-dir", filepath.Join(dir, "node")), nil, out, &errs), errs.String()
	}
	discard := &interrupted{first: func() {}}
	out := &interrupted{first: sync.OnceFunc(func() {
		for v := int64(1); v <= 4; v++ {
			if code, errs := command(discard, "promote", fmt.Sprint("m@", v), "--why", "test"); code != 0 {
				t.Fatal(errs)
			}
			n.until("the promoted version serves", func() bool { return n.Serving().Live("m") == v })
		}
		if code, errs := command(discard, "predict", fmt.Sprint("m@", champion), "--row", "nswprice=1"); !strings.Contains(errs, "not loaded") {
			t.Fatalf("version %d still answers plain requests: exit code %d, %s", champion, code, errs)
		}
	})}
	if code, errs := command(out, "predict", "m", "--file", path, "--json"); code != 0 || errs != "" {
		t.Fatalf("exit code %d: %s", code, errs)
	}
	rows := map[int64]int{}
	for line := range bytes.Lines(out.text.Bytes()) {
		var p predict.Prediction
		if err := json.Unmarshal(line, &p); err != nil {
			t.Fatal(err)
		}
		rows[p.Version]++
	}
	if len(rows) != 1 || rows[champion] != 3000 {
		t.Errorf("rows by version: %v, want all of version %d", rows, champion)
	}
}
