package versions_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving/modelfile"
)

// The values of rows leave a node only with the right to read their topic, and never in an exported model.
func TestStoredValuesStayInside(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "access.jsonl")
	text := fmt.Sprintf(`{"name": "shop", "token": %q, "may": ["predict"]}
{"name": "analyst", "token": %q, "may": ["predict", "read"], "topics": ["p"]}`, access.Hash("shop"), access.Hash("analyst"))
	if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0", Access: rules})
	const days, cards = 60, 10
	amount := func(i int) float64 { return float64(i*7919%1000) + 0.3137 }
	rows, day := "ts,card,item,amount,y\n", func(d int) string { return time.Date(2025, 1, 1+d, 0, 0, 0, 0, time.UTC).Format(time.RFC3339) }
	for i := range days * cards {
		rows += fmt.Sprintf("%s,secret%d,i%d,%v,%d\n", day(i/cards), i%cards, (i/cards+i)%23, amount(i), int(amount(i))/500)
	}
	s.Add("p", rows)
	const common = "stream: {topic: p}, time: {column: ts}, "
	for name, c := range map[string]struct {
		job          string
		inputs       []string
		free, hidden []string
	}{
		"windows": {
			`label: {column: y}, gate: {mode: off}, architecture: {kind: logistic}, columns: [{name: before, lag: amount, by: [card], within: 30d}, {name: twice, expr: before * 2}, {name: more, expr: amount + 1}],
			features: [{column: card, hash: {}}, {column: before}, {column: twice}, {column: more}, {column: amount, bucketize: {quantiles: 4}}]`,
			[]string{"card", "amount", "ts"}, []string{"more"}, []string{"before", "twice", "contributions"},
		},
		"auto":      {"label: {column: y}, gate: {mode: off}, architecture: {kind: auto}, features: [{column: card}, {column: amount}]", []string{"card", "amount"}, []string{"contributions"}, nil},
		"anomalies": {"anomalies: {by: [card]}", []string{"card", "item", "amount", "y", "ts"}, []string{"alert"}, []string{"why"}},
		"items":     {"recommend: {column: item, by: [card]}, gate: {mode: off}", []string{"card"}, []string{"items"}, []string{"why"}},
		"forecast": {
			"label: {column: amount, type: regression, delay: 1d}, series: {by: [card], step: 1d}, gate: {mode: off}, ignore: [item, y]",
			[]string{"card", "ts"}, []string{"quantile_0.9"}, []string{"baseline_prediction"},
		},
	} {
		job := jobs.Submission{YAML: []byte("{model: " + name + ", " + common + c.job + "}"), File: "job.yaml", UntilEnd: true}
		s.Finish(must(s.Jobs().Accept(s.Ctx, &job)).Job)
		s.Until(name+" serves", func() bool { return s.Serving().Live(name) > 0 })
		values, columns := map[string]any{"card": "secret1", "item": "i1", "amount": "2", "y": "1", "ts": day(days)}, map[string][]any{}
		for _, input := range c.inputs {
			columns[input] = []any{values[input]}
		}
		ask := func(token, output string) error {
			r := e2e.OutputRequest{Addr: s.Info().HTTP, Model: name, Token: token, Columns: columns, Outputs: []string{"prediction", output}}
			_, err := r.Send(s.Ctx)
			return err
		}
		for _, output := range c.free {
			if err := ask("shop", output); err != nil {
				t.Errorf("%s: shop asks for %s: %v", name, output, err)
			}
		}
		for _, output := range c.hidden {
			if refused, err := ask("shop", output), ask("analyst", output); err != nil || refused == nil || !strings.HasPrefix(refused.Error(), "403") {
				t.Errorf("%s, output %s: shop gets %v, and analyst %v", name, output, refused, err)
			}
		}

		var file bytes.Buffer
		manifest := must(exported.FindManifest(s.Ctx, s.Bucket(), name, ""))
		if err := exported.Write(s.Ctx, &file, s.Bucket(), manifest); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		must(modelfile.Decode(s.Ctx, file.Bytes())).Close()
		if !slices.ContainsFunc(manifest.Blobs, func(b snapshot.Blob) bool { return b.Kind == snapshot.KindProbes }) {
			t.Errorf("%s: the file has no probe rows", name)
		}
		// Single amounts remain as quantiles, but never those of consecutive rows.
		var narrow, wide []byte
		for i := range 4 {
			narrow = binary.LittleEndian.AppendUint32(narrow, math.Float32bits(float32(amount(i+3))))
			wide = binary.LittleEndian.AppendUint64(wide, math.Float64bits(amount(i+3)))
		}
		for _, value := range [][]byte{[]byte("secret"), narrow, wide} {
			if at := bytes.Index(file.Bytes(), value); at >= 0 {
				t.Errorf("%s: the file holds values of rows: %q", name, file.Bytes()[max(0, at-60):at+30])
			}
		}
	}
}
