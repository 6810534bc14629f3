package guide

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
)

// This file completes each piece of YAML in the guide to a job file, and submits it. fragment_topics_test.go makes the
// topics.

// defaultKeys are added to a job file that lacks them.
var defaultKeys = []string{"model: m", "stream: {topic: t}", "label: {column: fraud}", "time: {column: ts}"}

const (
	inFeature = "features: [{column: item, hash: {}}, {column: history, %s}]\n" +
		"columns: [{name: history, recent: item, n: 5, by: [user], within: 30d}]\narchitecture: {kind: fm}"
	withAttention = "%s\nfeatures: [{column: item, hash: {}}, {column: history, multi_hot: {attend: item}, ids: item}]\n" +
		"columns: [{name: history, recent: item, n: 5, by: [user], within: 30d}]\narchitecture: {kind: fm}"
	withEmbeddings = "\nfeatures: [{column: item}, {column: amount}]\narchitecture: {kind: fm}"
	inAdagrad      = "optimizer: {sparse: {adagrad: {%s}}}" + withEmbeddings
	inSalesLabel   = "label: {column: sold, %s}\nseries: {by: [store, product], step: 1d}"
	inJSONKafka    = "stream:\n  topic: " + changesTopic + "\n  kafka:\n    brokers: []\n    format: json\n    %s"
	inAvroKafka    = "stream:\n  topic: " + avroTopic + "\n  kafka:\n    brokers: []\n    format: avro\n    %s"
	overChanges    = "%s\nstream: {topic: " + changesTopic + ", kafka: {brokers: [], format: json}}"
)

// surroundings has the text around a fragment, by the fragment's first line. %s stands for the fragment; of a key
// with dots, only the last part remains. A fragment that is not listed must consist of top-level keys, or of one key
// with dots.
var surroundings = map[string]string{
	"series.missing: zero":     "series: {by: [store, product], step: 1d, %s}\nlabel: {column: sold, delay: 7d}",
	"series.missing: unknown":  "series: {by: [store, product], step: 1d, %s}\nlabel: {column: sold, delay: 7d}",
	"label.delay: 3 months":    inSalesLabel,
	"label.offset: 1700000000": "label: {column: delivered, type: regression, %s}",
	"label.missing: skip":      "label: {column: fraud, %s}",
	"label.delay: 0":           "label: {column: fraud, %s}",
	"max_classes: 0":           "label: {column: category, type: multiclass, %s}",
	"type: multiclass":         "label: {column: category, %s}",
	"series: {by: [store, product], step: 1d, periods: [7d, 364d]}": "%s\nlabel: {column: sold, delay: 7d}",
	"series: {by: [store, product], step: 1d, missing: zero}":       "%s\nlabel: {column: sold, delay: 7d}",
	"series: {by: [store, product], step: 1d, sum: true}":           "%s\nlabel: {column: sold, delay: 7d}",
	"columns:": "%s\nlabel: {column: load, delay: 1d}",

	"{name: amount_log, expr: ln(1 + amount)}": "columns: [%s]",
	"last: amount IGNORE NULLS":                "columns: [{name: latest, %s, by: [card], within: 7d}]",
	"rows: N":                                  "label: {column: fraud, delay: 20 rows}\ncolumns: [{name: share, mean: fraud, %s}]",
	"class: fraud":                             "label: {column: clicked}\ncolumns: [{name: base, score: model.onnx, %s}]",

	"{column: hour, bucketize: {uniform: [0, 24, 9]}}": "features: [%s]",
	"{}":                        "features: [{column: amount, standardize: %s}]\narchitecture: {kind: logistic}",
	"raw: true":                 "features: [{column: picture, %s}]",
	"length: 64":                "features: [{column: picture, %s}]",
	"ids: item":                 inFeature,
	"multi_hot: {attend: item}": inFeature,
	"device: auto":              withAttention,
	"device: cuda":              withAttention,
	"engine: tensorflow":        withAttention,

	"{name: buyer, column: user}":             "features: [%s]",
	"{column: amount, log1p: true}":           "features: [%s]",
	"optimizer: {tables: {NAME: frozen}}":     "%s" + withEmbeddings,
	"optimizer: {sparse: {adam: {lr: 0.01}}}": "%s" + withEmbeddings,

	"kind: auto":           "architecture: {%s}",
	"{adagrad: {lr: 0.1}}": "optimizer: {sparse: %s}" + withEmbeddings,
	"{NAME: {adam: {}}}":   "optimizer: {tables: %s}" + withEmbeddings,
	"memory: 1000":         inAdagrad,
	"order: off":           "train: {%s}",
	"prove: line":          "gate: {%s}",

	"schema:":                            inJSONKafka + "\n      - {name: fraud, type: int64}\n      - {name: ts, type: timestamp}",
	"updates: skip":                      inJSONKafka,
	"compacted: true":                    inJSONKafka,
	"from: 2026-01-31T12:00:00Z":         "stream: {topic: " + changesTopic + ", %s, kafka: {brokers: [], format: json}}",
	"deletes: keep":                      inJSONKafka,
	"tls: {}":                            inJSONKafka,
	"registry: http://HOST:8081":         inAvroKafka,
	"confluent: true":                    inAvroKafka,
	"time: {column: _timestamp}":         overChanges,
	`where: '"before.status" <> status'`: overChanges,
}

// refusals has a part of the error for each fragment that submit must refuse.
var refusals = map[string]string{
	"device: cuda":       "attention", // as ranking.md says
	"engine: tensorflow": "attention",
	"tls: {}":            "certificate", // no CA of the system has signed that of the test's broker
	// These need a graph file. The step tensorflow of CI runs the page that has them.
	"model: shop": "graph file",
	"more_labels: [{name: bought, column: amount, at_least: 0.01}]": "only a graph",
}

// otherYAML has the code spans that look like YAML and are no part of a job file.
var otherYAML = map[string]string{
	"NAME: TYPE":                 "a line of the file for --schema",
	`quantiles: "0.1,0.9"`:       "a parameter of a request",
	"freshness: true":            "a parameter of a request",
	"stale: true":                "a parameter of a request",
	`{"user": {"plan": "paid"}}`: "a row of a request",
	`{"user": null}`:             "a row of a request",
	`{"prediction": 0.31, "clicked": 0.31, "bought": 0.04}`: "a row of an answer",
}

var (
	dottedKey    = regexp.MustCompile(`^([\w.]+)\.(\w+: .*)$`)
	placeholders = strings.NewReplacer("NAME", "factors", ": N", ": 100", "class: fraud", `class: "yes"`) // "yes" is a class of model.onnx
	modelName    = regexp.MustCompile(`(?m)^model: .*`)
)

// completeJob returns a job file that contains a fragment. firstLine is the fragment's key in surroundings.
func completeJob(fragment, firstLine string) string {
	job, listed := surroundings[firstLine]
	if !listed {
		job = "%s"
	}
	if m := dottedKey.FindStringSubmatch(fragment); m != nil {
		fragment = m[2]
		if !listed {
			job = strings.ReplaceAll(m[1], ".", ": {") + ": {%s}" + strings.Repeat("}", strings.Count(m[1], "."))
		}
	}
	job = fmt.Sprintf(job, placeholders.Replace(fragment)) + "\n"
	if strings.HasPrefix(fragment, "model: ") && strings.Contains(fragment, "\nstream:") { // a whole job file
		return job
	}
	labelled := !strings.HasPrefix(job, "anomalies:") && !strings.HasPrefix(job, "recommend:")
	for _, line := range defaultKeys {
		key, _, _ := strings.Cut(line, " ")
		if !strings.Contains("\n"+job, "\n"+key) && (key != "label:" || labelled) {
			job += line + "\n"
		}
	}
	return job
}

// Every job file and every fragment of one in the guide is accepted by submit, and the job trains.
func TestJobFragments(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains over 50 jobs")
	kafka := startKafka(t)
	s := e2e.Start(t, t.TempDir(), node.Config{Registry: kafka.registry})
	files := map[string]string{
		"model.txt":  uploadModel(s, "internal/compute/foreign/testdata/lightgbm_binary.txt"),
		"model.onnx": uploadModel(s, "internal/compute/foreign/testdata/sklearn_pipeline.onnx"),
	}
	shown := map[string]bool{} // the fragments and their first lines
	submitted := map[string]bool{}
	for _, file := range pages(t) {
		if path.Dir(file) != "docs/guide" {
			continue
		}
		p, _ := parse(read(t, file))
		for _, f := range p.yaml {
			fragment := strings.TrimSpace(f.text)
			firstLine, _, _ := strings.Cut(fragment, "\n")
			shown[firstLine] = true
			if submitted[fragment] || otherYAML[fragment] != "" {
				continue
			}
			submitted[fragment] = true
			name := fmt.Sprintf("job%d", len(submitted))
			t.Run(fmt.Sprintf("%s:%d", path.Base(file), f.line), func(t *testing.T) {
				s := *s
				s.T = t
				job := modelName.ReplaceAllString(completeJob(fragment, firstLine), "model: "+name)
				if strings.Contains(job, "kafka:") {
					job = kafka.redirect(job)
				} else {
					job = produceNamedColumns(&s, name, job)
				}
				t.Log("the job file is:\n" + job)
				submit(&s, job, files, refusals[firstLine])
			})
		}
	}
	for _, table := range []map[string]string{surroundings, refusals, otherYAML} {
		for firstLine := range table {
			if !shown[firstLine] {
				t.Errorf("the guide no longer shows %q; remove it from this test", firstLine)
			}
		}
	}
}

// submit submits a job and waits for its end. If refusal is not empty, the job must be refused with that text.
func submit(s *e2e.System, job string, files map[string]string, refusal string) {
	accepted, err := s.SubmitText(job, files)
	switch {
	case refusal != "":
		if err == nil || !strings.Contains(err.Error(), refusal) {
			s.T.Errorf("the error is %v, want one about %s", err, refusal)
		}
	case err != nil:
		s.T.Errorf("%v\nCorrect the guide or the program, or add the fragment to surroundings.", err)
	default:
		if st := s.Finish(accepted.Job); st.Examples == 0 || st.BadRows > 0 {
			s.T.Errorf("the job has trained %d rows, and has %d bad rows", st.Examples, st.BadRows)
		}
	}
}

// uploadModel uploads a model file of the repository, and returns its checksum.
func uploadModel(s *e2e.System, file string) string {
	data := []byte(read(s.T, file))
	hash := sha256.Sum256(data)
	sum := hex.EncodeToString(hash[:])
	err := s.Jobs().Uploads().Take(s.Ctx, sum, file, int64(len(data)), func() ([]byte, error) {
		if data == nil {
			return nil, io.EOF
		}
		piece := data
		data = nil
		return piece, nil
	})
	if err != nil {
		s.T.Fatal(err)
	}
	return sum
}
