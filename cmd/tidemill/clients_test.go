package main

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
)

// These tests run unmodified third-party clients, and check that they get the same answers as internal/cli/oipclient. With
// TIDEMILL_REQUIRE_CLIENTS=1, a client that cannot be installed fails the test.

// clientRows is the number of rows in each client's request.
const clientRows = 9

// clientCase holds a model, the rows that every client sends to it, and the expected answer.
type clientCase struct {
	Name   string        `json:"name"`
	Text   string        `json:"text"`   // name of a text input, or "" if there is none
	Number string        `json:"number"` // name of a numeric input
	Inputs []clientInput `json:"inputs"`
	want   oipclient.PredictionResponse
}

type clientInput struct {
	Name     string `json:"name"`
	Datatype string `json:"datatype"`
	Data     any    `json:"data"`
}

func TestClients(t *testing.T) {
	if testing.Short() {
		t.Skip("it installs clients, and -short is given")
	}
	n := startLive(t, t.TempDir(), node.Config{})
	cases, kinds := n.clientCases(), n.kindsCase()
	t.Run("tritonclient", func(t *testing.T) { testTriton(t, n, cases, kinds) })
	t.Run("grpcurl", func(t *testing.T) { testGRPCurl(t, n, cases) })
	t.Run("curl", func(t *testing.T) { testCurl(t, n, cases) })
	t.Run("browser", func(t *testing.T) {
		if os.Getenv("TIDEMILL_REQUIRE_CLIENTS") != "1" {
			testrun.SkipUnlessLong(t, "a browser takes seconds to start")
		}
		testPage(t, n, "intrusion")
		testIncidentsPage(t, n)
	})
}

// TestHeavyClients tests the clients that take long to install. Run it with make full-clients.
func TestHeavyClients(t *testing.T) {
	if testing.Short() {
		t.Skip("it installs clients, and -short is given")
	}
	pythons := map[string]string{"kserve": pythonWith(t, "kserve.txt"), "mlserver": pythonWith(t, "mlserver.txt")}
	n := startLive(t, t.TempDir(), node.Config{})
	cases := n.clientCases()
	for name, python := range pythons {
		t.Run(name, func(t *testing.T) {
			out := n.runClient(t, python, name+"-client.py", cases, nil)
			if len(out.Answers) != 5*len(cases) {
				t.Errorf("%d answers, want %d", len(out.Answers), 5*len(cases))
			}
			byName := map[string]*clientCase{}
			for _, c := range cases {
				byName[c.Name] = c
			}
			for _, a := range out.Answers {
				c := byName[a.Model]
				if a.Version == "" { // the protocol or the client does not report the version
					a.Version = fmt.Sprint(c.want.Version)
				}
				c.check(t, a.Client+" "+a.Model+" "+a.Mode, a.AnsweredBy, a.Version, a.Shape, a.Values)
				if a.ID != a.Mode || a.Datatype != "float32" {
					t.Errorf("%s %s: id %q, datatype %s", a.Client, a.Mode, a.ID, a.Datatype)
				}
			}
			for client, f := range out.Facts {
				if !f.Live || !f.Ready {
					t.Errorf("%s: live %v, ready %v", client, f.Live, f.Ready)
				}
			}
			for _, r := range out.Refusals {
				if r.Status != "404" && r.Status != "StatusCode.NOT_FOUND" || !strings.Contains(r.Message, "nobody") {
					t.Errorf("%s, %s: %s %s", r.Client, r.What, r.Status, r.Message)
				}
			}
		})
	}
}

// clientCases trains two models, and returns a case for each.
func (n *liveNode) clientCases() []*clientCase {
	n.t.Helper()
	t := n.t
	var cases []*clientCase
	for _, model := range []string{"intrusion", "power"} {
		job, rows := exampleJob(t, model, 600)
		n.produce(model, rows)
		job.Spec.Train.UntilEnd = true
		job.Spec.Train.Batch = 20
		job.Spec.Train.Snapshot = tidemill.Interval{Rows: 200}
		job.Spec.Gate.Mode = tidemill.GateOff
		n.submit(job)
	}
	for _, model := range []string{"intrusion", "power"} {
		champion := n.finish(model)
		c := n.newCase(model, firstRows(t, model, clientRows))
		if c.want.Version != champion || champion == 0 {
			t.Fatalf("model %s: version %d answers, the champion is %d", model, c.want.Version, champion)
		}
		cases = append(cases, c)
	}
	if got := len(cases[0].Inputs); got < 40 || cases[0].Text == "" {
		t.Fatalf("the intrusion model wants %d inputs, text %q among them; this test means to send 40 with text", got, cases[0].Text)
	}
	return cases
}

// kindsCase returns a case whose model has a column of each kind. Every numeric datatype represents the numbers in its rows
// exactly.
func (n *liveNode) kindsCase() *clientCase {
	n.t.Helper()
	csv := []byte("share,count,city,flag,y\n")
	for i := range 600 {
		csv = fmt.Appendf(csv, "%d.5,%d,%s,%v,%d\n", i%3, i%7, []string{"Oslo", "Lima", "Riga"}[i%3], i%2 == 0, (i/2)%2)
	}
	n.produce("kinds", csv)
	doc, err := spec.Parse([]byte(`
model: kinds
stream: {topic: kinds}
label: {column: y, positive: 1}
features:
  - {name: share, column: share}
  - {name: count, column: count}
  - {name: city, column: city, hash: {}}
  - {name: flag, column: flag, hash: {}}
architecture: {kind: logistic}
train: {batch: 20, snapshot: {every: 200 rows}, until_end: true}
gate: {mode: "off"}
`), "kinds.yaml")
	if err != nil {
		n.t.Fatal(err)
	}
	n.submit(doc)
	n.finish("kinds")
	rows := []byte("share,count,city,flag,y\n0.0,1,Oslo,true,1\n1.0,0,Lima,false,0\n2.0,5,Riga,true,1\n3.0,2,Oslo,false,1\n4.0,3,Rome,true,0\n0.0,4,Lima,true,1\n1.0,6,Bonn,true,1\n2.0,7,Oslo,false,0\n9.0,9,Riga,true,1\n")
	c, err := openRows(n.t, rows).Next(clientRows)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(c.Rows.Release)
	return n.newCase("kinds", c.Rows)
}

// newCase builds a case from rows, and gets the expected answer through internal/cli/oipclient.
func (n *liveNode) newCase(model string, rows arrow.RecordBatch) *clientCase {
	n.t.Helper()
	client := oipclient.New(n.dial())
	inputs, err := client.Inputs(n.ctx, model, "")
	if err != nil {
		n.t.Fatal(err)
	}
	c := &clientCase{Name: model}
	var columns []string
	for _, in := range inputs {
		at := rows.Schema().FieldIndices(in.Name)
		if len(at) != 1 {
			n.t.Fatalf("model %s wants input %q, which its example lacks", model, in.Name)
		}
		columns = append(columns, in.Name)
		c.Inputs = append(c.Inputs, clientInput{in.Name, in.Datatype, columnValues(n.t, rows.Column(at[0]))})
		switch in.Datatype {
		case "BYTES":
			c.Text = in.Name
		case "BOOL":
		default:
			c.Number = in.Name
		}
	}
	if c.want, err = client.Predict(n.ctx, model, "", columns, rows); err != nil {
		n.t.Fatal(err)
	}
	if len(c.want.Predictions) != clientRows {
		n.t.Fatalf("%d predictions for %d rows", len(c.want.Predictions), clientRows)
	}
	return c
}

// columnValues returns a column as a slice that encodes to a JSON list.
func columnValues(t *testing.T, col arrow.Array) any {
	t.Helper()
	switch a := col.(type) {
	case *array.Int64:
		return a.Int64Values()
	case *array.Float64:
		return a.Float64Values()
	case *array.String:
		var s []string
		for i := range a.Len() {
			s = append(s, a.Value(i))
		}
		return s
	case *array.Boolean:
		var b []bool
		for i := range a.Len() {
			b = append(b, a.Value(i))
		}
		return b
	}
	t.Fatalf("the example has a column of type %s", col.DataType())
	return nil
}

// check compares a client's answer with the answer of internal/cli/oipclient, bit for bit.
func (c *clientCase) check(t *testing.T, who, answeredBy, version string, shape []int64, values []float64) {
	t.Helper()
	if answeredBy != c.Name || version != fmt.Sprint(c.want.Version) {
		t.Errorf("%s: %s version %q answered, want %s version %d", who, answeredBy, version, c.Name, c.want.Version)
	}
	if !slices.Equal(shape, []int64{clientRows}) || len(values) != clientRows {
		t.Errorf("%s: shape %v with %d values, want [%d]", who, shape, len(values), clientRows)
		return
	}
	for i, x := range values {
		if got, want := float32(x), c.want.Predictions[i]; math.Float32bits(got) != math.Float32bits(want) {
			t.Errorf("%s: row %d: %v, want %v", who, i, got, want)
		}
	}
}
