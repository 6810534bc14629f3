package sql_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
)

const statement = `CREATE MODEL fraud WITH (architecture.kind = 'deepfm', gate.margin = 0.02, features.merchant.hash = '{buckets: 1000}') AS
SELECT CAST(card AS VARCHAR) AS card, merchant, LN(1 + amount) AS amount, EXTRACT(HOUR FROM ts) AS hour,
       COUNT(*) OVER h AS card_1h, SUM(amount) OVER d AS card_1d, fraud AS label
FROM payments WHERE COALESCE(country, '') <> 'test'
WINDOW h AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW),
       d AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW)
`

const twin = `model: fraud
stream: {topic: payments}
label: {column: fraud}
time: {column: ts}
architecture: {kind: deepfm}
gate: {margin: 0.02}
columns:
  - {name: card, expr: CAST(card AS VARCHAR)}
  - {name: amount, expr: LN(1 + amount)}
  - {name: hour, expr: EXTRACT(HOUR FROM ts)}
  - {name: card_1h, count: "*", by: [card], within: 1h}
  - {name: card_1d, sum: amount, by: [card], within: 1d}
where: COALESCE(country, '') <> 'test'
features:
  - {column: card}
  - {column: merchant, hash: {buckets: 1000}}
  - {column: amount}
  - {column: hour}
  - {column: card_1h}
  - {column: card_1d}
`

// The SQL and YAML forms of a job give the same spec.
func TestTwins(t *testing.T) {
	got, err := read(statement)
	if err != nil {
		t.Fatal(err)
	}
	want, err := spec.Parse([]byte(twin), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := want.Check(payments); err != nil {
		t.Fatal(err)
	}
	if got.Spec.Hash() != want.Spec.Hash() {
		t.Errorf("%s\n\nis not\n\n%s", spec.Write(got.Spec), spec.Write(want.Spec))
	}
}

// The SQL and YAML forms of the fraud example give the same spec, also with delayed labels.
func TestExampleTwins(t *testing.T) {
	topic := arrow.NewSchema([]arrow.Field{
		{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_us}, {Name: "card", Type: arrow.BinaryTypes.String}, {Name: "shop", Type: arrow.BinaryTypes.String},
		{Name: "country", Type: arrow.BinaryTypes.String}, {Name: "amount", Type: arrow.PrimitiveTypes.Float64}, {Name: "fraud", Type: arrow.PrimitiveTypes.Int64},
		{Name: "id", Type: arrow.PrimitiveTypes.Int64},
	}, nil)
	yaml, err := os.ReadFile("../../../examples/fraud/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"job.sql", "chargebacks.sql"} {
		statement, err := os.ReadFile("../../../examples/fraud/" + file)
		if err != nil {
			t.Fatal(err)
		}
		got, err := readFor(string(statement), topic)
		if err != nil {
			t.Fatal(err)
		}
		want, err := spec.Parse(yaml, "job.yaml")
		if err != nil {
			t.Fatal(err)
		}
		if err := want.Check(topic); err != nil {
			t.Fatal(err)
		}
		if file == "chargebacks.sql" { // this job differs from the YAML job only by reading another topic, which includes the label
			if got.Spec.Stream.Topic != "chargeback.rows" || got.Spec.Label.Column != "label" {
				t.Errorf("%+v", got.Spec)
			}
			want.Spec.Model, want.Spec.Stream.Topic, want.Spec.Label = got.Spec.Model, got.Spec.Stream.Topic, got.Spec.Label
		}
		if got.Spec.Hash() != want.Spec.Hash() {
			t.Errorf("%s\n\nis not\n\n%s", spec.Write(got.Spec), spec.Write(want.Spec))
		}
	}
}

// Write produces a statement with the same settings as the YAML job, and no redundant ones.
func TestWrite(t *testing.T) {
	for _, c := range []struct{ yaml, want string }{
		{twin, "CREATE MODEL fraud WITH (\n  architecture.kind = 'deepfm',\n  gate.margin = 0.02,\n  features.merchant.hash = '{buckets: 1000}'\n) AS\nSELECT"},
		{"model: a\nstream: {topic: click-log}\nlabel: {column: clicked}\narchitecture: {kind: auto}\nfeatures: [{column: site}]\n", "CREATE MODEL a AS\nSELECT site,\n       clicked AS label\nFROM \"click-log\"\n"},
		{`model: b
stream: {topic: t, from: latest}
label: {column: y, type: regression}
weight: w
seed: 7
time: {column: at, max_out_of_order: 1m}
columns: [{name: w, expr: "1 + x"}, {name: z, expr: "x * 2"}]
optimizer: {sparse: {ftrl: {alpha: 0.2}}, tables: {factors: {adam: {}}}}
architecture: {kind: fm, dim: 4}
train: {max_rows: 1000, snapshot: {every: 500 rows}, max_bad_rows: 2%, linger: 1s}
features:
  - {column: order, log1p: true, raw: true}
  - {column: z, name: zz, bucketize: {edges: [1, 2]}}
  - {column: s, vocabulary: {values: [a, "it's"]}}
  - {cross: [zz, s]}
`, "features.zz_x_s.cross = '[zz, s]'"},
		{`model: c
stream: {topic: t}
label: {column: y}
time: {column: at}
architecture: {kind: auto}
columns: [{name: a, sum: x * (z-1), by: [k], within: 1h}, {name: b, count: (-x), within: 1h}, {name: c, mean: click-rate, within: 1h}]
features: [{column: a}, {column: b}, {column: c}]
`, "SUM(x * (z - 1)) OVER w1 AS a,\n       COUNT(-x) OVER w2 AS b,\n       AVG(\"click-rate\") OVER w2 AS c"},
	} {
		doc, err := spec.Parse([]byte(c.yaml), "job.yaml")
		if err != nil {
			t.Fatal(err)
		}
		text, err := sql.Write(doc.Spec)
		if err != nil {
			t.Errorf("%v\n%s", err, c.yaml)
			continue
		}
		if !strings.Contains(text, c.want) {
			t.Errorf("%s\nlacks %s", text, c.want)
		}
	}
}

// Errors in the generated YAML are positioned in the statement, whichever component reports them.
func TestLocated(t *testing.T) {
	text := "CREATE MODEL fraud WITH (\n  seed = 1,\n  train.linger = 'soon') AS\nSELECT amount, merchant,\n  fraud AS label FROM payments"
	tr, err := sql.Translate([]byte(text), "fraud.sql")
	if err != nil {
		t.Fatal(err)
	}
	_, err = spec.Parse(tr.YAML, "fraud.sql")
	if got := tr.RemapErrorPositions(err); got == nil || !strings.HasPrefix(got.Error(), "fraud.sql:3:18: train.linger must be a duration") || !errors.Is(got, tidemill.ErrInvalid) {
		t.Errorf("%v", got)
	}
	for i, line := range strings.Split(string(tr.YAML), "\n") {
		if strings.Contains(line, `column: "merchant"`) {
			if got := tr.RemapMessagePositions(fmt.Sprintf("fraud.sql:%d:%d: no", i+1, 20)); got != "fraud.sql:4:16: no" {
				t.Error(got)
			}
		}
	}
}

func TestIs(t *testing.T) {
	for text, want := range map[string]bool{"-- a job\n create model x": true, "/* a */ SELECT 1": true, "model: create\n": false, "": false} {
		if sql.Is("-", []byte(text)) != want {
			t.Errorf("%q", text)
		}
	}
	if !sql.Is("a.SQL", nil) || sql.Is("a.yaml", []byte("create model x")) {
		t.Error("names say what files are")
	}
}

var blocks = regexp.MustCompile("(?s)```sql\n(.*?)```")

// The statements in the SQL guide are accepted, and the words that it lists match the language.
func TestGuide(t *testing.T) {
	page, err := os.ReadFile("../../../docs/guide/sql.md")
	if err != nil {
		t.Fatal(err)
	}
	all := blocks.FindAllStringSubmatch(string(page), -1)
	for _, b := range all {
		if sql.IsInsert([]byte(b[1])) {
			if _, err := readPipe(b[1]); err != nil {
				t.Errorf("%s\n%v", b[1], err)
			}
			continue
		}
		if _, err := read(b[1]); err != nil {
			t.Errorf("%s\n%v", b[1], err)
		}
	}
	rows := 0
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.ReplaceAll(line, `\|`, "\x00"), "|")
		if len(cells) != 4 || !strings.Contains(cells[1], "`") {
			continue
		}
		for _, e := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			rows++
			text := strings.ReplaceAll(e[1], "\x00", "|")
			if strings.HasPrefix(text, "SCORE(") { // skip SCORE, whose model file does not exist here
				continue
			}
			end := " AS made, fraud AS label FROM payments"
			name, _, _ := strings.Cut(text, "(")
			if strings.Contains(text, "OVER l") {
				end += " WINDOW l AS (PARTITION BY card ORDER BY ts)"
			} else if _, over := expr.IsAggregate(name); over {
				end = " OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW)" + end
				if name == "MAX_BY" {
					end = strings.Replace(end, "ROW)", "ROW EXCLUDE CURRENT ROW)", 1)
				}
			}
			if _, err := read("CREATE MODEL m AS SELECT " + text + end); err != nil {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
	if len(all) < 2 || rows < 30 {
		t.Errorf("%d statements and %d expressions were found", len(all), rows)
	}
}

// Every invalid text gives an error with a position.
func FuzzTranslate(f *testing.F) {
	f.Add(statement)
	for _, m := range mistakes {
		f.Add(strings.Replace(whole(m.text), "¦", "", 1))
	}
	for _, m := range fillers {
		f.Add(strings.Replace(m.text, "¦", "", 1))
	}
	f.Fuzz(func(t *testing.T, text string) {
		placed := func(err error) {
			var e *tidemill.InputError
			if !errors.As(err, &e) || e.Place.Line < 1 || e.Place.Column < 1 {
				t.Fatalf("%#v", err)
			}
		}
		if p, err := sql.TranslatePipe([]byte(text), "pipe.sql"); err != nil {
			placed(err)
		} else if _, err := spec.Parse(p.YAML, "pipe.sql"); err != nil {
			_ = p.RemapErrorPositions(err).Error()
		}
		tr, err := sql.Translate([]byte(text), "job.sql")
		if err != nil {
			placed(err)
			return
		}
		doc, err := spec.Parse(tr.YAML, "job.sql")
		if err != nil {
			_ = tr.RemapErrorPositions(err).Error()
			return
		}
		if text, err := sql.Write(doc.Spec); err == nil {
			if _, err := sql.Translate([]byte(text), "job.sql"); err != nil {
				t.Fatalf("%s\n%v", text, err)
			}
		}
	})
}
