package anomaly_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/tasks/anomaly"
)

// logRows returns n rows with each kind of column that inference tells apart.
func logRows(t *testing.T, n int) arrow.RecordBatch {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	words := strings.Fields("the a parcel came late early broken fine and but I we liked hated it")
	var text strings.Builder
	text.WriteString("line,msg,agent,review,ip,token,pid,id.orig_p,id.resp_p,port,uid,audit.uid,transport\n")
	for i := range n {
		var review []string
		for range 8 {
			review = append(review, words[r.IntN(len(words))])
		}
		fmt.Fprintf(&text, "%s password for u%d from 192.0.2.%d port %d ssh2,", []string{"Failed", "Accepted"}[i%2], r.IntN(9), r.IntN(256), 1024+i)
		fmt.Fprintf(&text, "job %d done,Browser/%d (Linux),%s,10.0.%d.%d,t%x,", i%3, i%30, strings.Join(review, " "), i/256, i%256, r.Uint64())
		fmt.Fprintf(&text, "%d,%d,%d,%d,C%016x,%d,%d\n", 300+i/2, 40000+r.IntN(9999), 22+i%2, 40000+r.IntN(9999), r.Uint64(), 1000+i%3, i%5)
	}
	rows, err := file.OpenRows("t.csv", strings.NewReader(text.String()), file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	chunk, err := rows.Next(n)
	if err != nil {
		t.Fatal(err)
	}
	return chunk.Rows
}

// infer completes a job with anomalies that has the given further keys. It returns the spec and the notes.
func infer(t *testing.T, keys string, rows arrow.RecordBatch, origin *tidemill.Spec) (*tidemill.Spec, string, error) {
	t.Helper()
	doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\nanomalies: true\n"+keys), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	notes := ""
	job := &autospec.Job{
		Doc: doc, Info: source.Info{Schema: rows.Schema()}, Origin: origin,
		Note: func(note string) { notes += note + "\n" },
		Sample: func(context.Context) (autospec.TopicRowSample, error) {
			computed, err := feature.NewRows(doc.Spec, rows.Schema()).FilterAndCompute(rows)
			return autospec.TopicRowSample{{computed}}, err
		},
		FirstRows: func(context.Context, *tidemill.Spec, int64) ([]arrow.RecordBatch, error) {
			rows.Retain()
			return []arrow.RecordBatch{rows}, nil
		},
	}
	if err := (anomaly.Task{}).InferFeatures(t.Context(), job); err != nil {
		return nil, notes, err
	}
	return doc.Spec, notes, doc.Check(rows.Schema())
}

// featureSources lists the expression or the column that each feature reads.
func featureSources(s *tidemill.Spec) string {
	computed := feature.ComputedColumnExprs(s)
	var all []string
	for _, f := range s.Features {
		switch {
		case f.Cross != nil:
			all = append(all, f.Name)
		case computed[f.Column] != "":
			all = append(all, f.Column+"="+computed[f.Column])
		default:
			all = append(all, f.Column)
		}
	}
	return strings.Join(all, " ")
}

func TestColumnsOfLogs(t *testing.T) {
	s, _, err := infer(t, "", logRows(t, 500), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := featureSources(s), "line_template=LOG_TEMPLATE(line) msg_template=LOG_TEMPLATE(msg) agent ip id.resp_p audit.uid transport"; got != want {
		t.Errorf("the features read\n%s, want\n%s", got, want)
	}
	for column, want := range map[string]string{
		"line": `templates, 2 in 500 rows, as column "line_template"`, "review": "free text", "ip": "addresses", "token": "as an id does",
		"pid": "a process", "id.orig_p": "a connection", "port": "a connection", "uid": "a connection",
	} {
		at := slices.IndexFunc(s.Choice.Columns, func(u tidemill.ColumnUse) bool { return u.Name == column })
		if why := s.Choice.Columns[at].Why; !strings.Contains(why, want) {
			t.Errorf("the reason for %s is %q, want %q", column, why, want)
		}
	}
}

func TestListedAndComputedMessages(t *testing.T) {
	rows := logRows(t, 500)
	const others = "ignore: [msg, agent, ip, id.resp_p, audit.uid, transport]\n"
	for _, c := range []struct{ keys, want, note string }{
		{"features: [{column: line}, {column: agent}, {column: pid}]", "line_template=LOG_TEMPLATE(line) agent pid", `as column "line_template"`},
		{"features: [{column: review}, {column: ip}]", "ip", `"review" is left out: free text`},
		{"features: [{column: line, hash: {}}]", "line", ""},
		{"features: [{column: line}, {column: ip}, {name: both, cross: [line, ip]}]", "line_template=LOG_TEMPLATE(line) ip both", ""},
		{"columns: [{name: l, expr: lower(line)}]\nfeatures: [{column: l}]", "l_template=LOG_TEMPLATE(LOWER(line))", ""},
		{"columns: [{name: message, expr: log_template(line)}]\nfeatures: [{column: line}, {column: message}]", "message=LOG_TEMPLATE(line)", "holds its template"},
		{"columns: [{name: line_template, expr: pid}]\nfeatures: [{column: line}]", "line_template_=LOG_TEMPLATE(line)", ""},
		{others + "columns: [{name: kind, expr: log_template(line)}]", "kind=LOG_TEMPLATE(line)", ""},
	} {
		s, notes, err := infer(t, c.keys, rows, nil)
		if err != nil {
			t.Errorf("%s: %v", c.keys, err)
			continue
		}
		if got := featureSources(s); got != c.want || !strings.Contains(notes, c.note) {
			t.Errorf("%s\nreads %s with the notes %q\nwant  %s with %q", c.keys, got, notes, c.want, c.note)
		}
	}
	if _, _, err := infer(t, "features: [{column: review}]", rows, nil); err == nil || !strings.Contains(err.Error(), "free text") {
		t.Errorf("a job with only prose: %v", err)
	}
}

// Another sample does not change the use of a column in a warm start.
func TestWarmStartKeepsUseOfTexts(t *testing.T) {
	few, many := logRows(t, 12), logRows(t, 500)
	const listed = "features: [{column: agent}, {column: line}]"
	for _, rows := range [][2]arrow.RecordBatch{{few, many}, {many, few}} {
		for _, keys := range []string{listed, ""} {
			origin, _, err := infer(t, keys, rows[0], nil)
			if err != nil {
				t.Fatal(err)
			}
			s, _, err := infer(t, keys, rows[1], origin)
			if err != nil {
				t.Fatal(err)
			}
			if featureSources(s) != featureSources(origin) {
				t.Errorf("the features read %s, and before %s", featureSources(s), featureSources(origin))
			}
		}
	}
}
