package fleet

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

const (
	largeTableKeys = 1_000_000
	largeTableJob  = `CREATE MODEL m WITH (architecture.kind = 'logistic', gate.mode = 'off') AS
SELECT p.amount, c.tier, c.region, c.segment, c.credit, c.age, c.score, s.kind, s.size, p.y AS label
FROM payments p ASOF LEFT JOIN customers c ON c.id = p.customer AND p.ts >= c.changed LEFT JOIN shops s ON s.shop = p.shop`
	largeTablePipe = `INSERT INTO "right" SELECT p.customer FROM payments p ASOF LEFT JOIN customers c ON c.id = p.customer AND p.ts >= c.changed
WHERE c.age = p.round`
	paymentsPerRound = 10_000
)

func secondAfter2025(n int) string {
	return time.Unix(1_735_689_600+int64(n), 0).UTC().Format(time.RFC3339)
}

// produceLines appends n generated lines of CSV to a topic.
func (f *fleet) produceLines(topic, header string, n int, line func(w io.Writer, i int)) {
	f.t.Helper()
	file, err := os.Create(filepath.Join(f.t.TempDir(), "rows.csv"))
	if err != nil {
		f.t.Fatal(err)
	}
	defer os.Remove(file.Name())
	defer file.Close()
	w := bufio.NewWriter(file)
	fmt.Fprintln(w, header)
	for i := range n {
		line(w, i)
	}
	if err := w.Flush(); err != nil {
		f.t.Fatal(err)
	}
	f.produce(topic, file.Name(), 1)
}

// changeCustomers appends a row for each key, in random order. The customers' age is the number of the round.
func (f *fleet) changeCustomers(r *rand.Rand, round int) {
	ids := r.Perm(largeTableKeys)
	f.produceLines("customers", "id,changed,tier,region,segment,credit,age,score", len(ids), func(w io.Writer, i int) {
		fmt.Fprintf(w, "%d,%s,%s,r%d,seg%d,%.2f,%d,%f\n", ids[i], secondAfter2025(round*len(ids)+i), pick(r, "basic", "silver", "gold"), r.IntN(500), r.IntN(40),
			100*r.Float64(), round, r.NormFloat64())
	})
}

// awaitAges waits until the replica has the rows of a round for a thousand customers, and returns how long that took.
func (f *fleet) awaitAges(round int) time.Duration {
	f.t.Helper()
	began := time.Now()
	request := e2e.OutputRequest{Addr: f.nodes["replica"].Info().HTTP, Model: "m", Columns: map[string][]any{}, Outputs: []string{"c.age"}}
	for i := range 1000 {
		for _, name := range []string{"customer", "shop", "amount"} {
			request.Columns[name] = append(request.Columns[name], fmt.Sprint(i))
		}
	}
	proctest.Until(f.t, waitTimeout, fmt.Sprint("the rows of round ", round), func() bool {
		got, err := request.Send(f.t.Context())
		return err == nil && !slices.ContainsFunc(got["c.age"], func(age any) bool { return age != float64(round) })
	})
	return time.Since(began)
}

// peakMegabytes returns the peak resident memory of a node.
func (m *member) peakMegabytes() int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	if err != nil {
		m.t.Fatal(err)
	}
	kib, _ := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	return kib * 1024 / 1e6
}

// prepareRequests returns requests of one row for random customers. The row has the keys, or else the joined columns.
func prepareRequests(t *testing.T, r *rand.Rand, keys bool) (all []*oipclient.PreparedRequest) {
	for range 50_000 {
		values := map[string]any{"amount": 9.5, "customer": r.Int64N(largeTableKeys), "shop": r.Int64N(1000)}
		if !keys {
			values = map[string]any{
				"amount": 9.5, "c.tier": "gold", "c.region": fmt.Sprint("r", r.IntN(500)), "c.segment": fmt.Sprint("seg", r.IntN(40)), "c.credit": r.Float64(),
				"c.age": int64(0), "c.score": r.Float64(), "s.kind": "k1", "s.size": 1.5,
			}
		}
		var fields []arrow.Field
		var names, row []string
		for name, v := range values {
			types := map[string]arrow.DataType{"float64": arrow.PrimitiveTypes.Float64, "int64": arrow.PrimitiveTypes.Int64, "string": arrow.BinaryTypes.String}
			fields, names = append(fields, arrow.Field{Name: name, Type: types[fmt.Sprintf("%T", v)]}), append(names, name)
			row = append(row, fmt.Sprintf("%q: %#v", name, v))
		}
		rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, arrow.NewSchema(fields, nil), strings.NewReader("[{"+strings.Join(row, ",")+"}]"))
		if err != nil {
			t.Fatal(err)
		}
		p, err := oipclient.PrepareRequest("m", "", names, rows)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

// requestRate returns the number of requests that sixteen clients complete in a second.
func requestRate(t *testing.T, c *oipclient.Client, requests []*oipclient.PreparedRequest) float64 {
	var sent atomic.Int64
	var clients sync.WaitGroup
	began := time.Now()
	for range 16 {
		clients.Go(func() {
			for time.Since(began) < 2*time.Second {
				if _, err := c.SendPrepared(t.Context(), requests[int(sent.Add(1))%len(requests)]); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
	return float64(sent.Load()) / time.Since(began).Seconds()
}

// TestLargeTable measures a replica that joins a million keys with six columns, before and after ten million updates. A node with too little
// memory first refuses the table.
func TestLargeTable(t *testing.T) {
	testrun.SkipUnlessLong(t, "it appends eleven million rows")
	r, f := seeded(t), newFleet(t)
	roles := []string{"stream", "trainer", "ps", "worker"}
	f.fixStreamPorts()
	f.start("stream", roles...)
	f.changeCustomers(r, 0)
	f.produceLines("shops", "shop,kind,size", 1000, func(w io.Writer, i int) { fmt.Fprintf(w, "%d,k%d,%d.5\n", i, i%7, i%13) })
	pay := func(round int) {
		f.produceLines("payments", "ts,customer,shop,amount,y,round", paymentsPerRound, func(w io.Writer, i int) {
			fmt.Fprintf(w, "%s,%d,%d,%.2f,%d,%d\n", secondAfter2025((round+1)*largeTableKeys-1), r.IntN(largeTableKeys), i%1000, 30*r.Float64(), r.IntN(2), round)
		})
	}
	pay(0)
	restart := func(memoryLimit string) {
		f.nodes["stream"].Kill()
		t.Setenv("GOMEMLIMIT", memoryLimit)
		f.start("stream", roles...)
	}
	submit := func(statement string, flags ...string) error {
		return f.runJSON(nil, append([]string{"submit", writeText(t, "job.sql", statement), "--data-dir", f.dataDir("stream")}, flags...)...)
	}
	restart("120MiB")
	if err := submit(largeTableJob); err == nil || !strings.Contains(err.Error(), "table customers does not fit") {
		t.Fatalf("with little memory: %v", err)
	}
	restart("off")
	if err := errors.Join(submit(largeTableJob, "--until-end"), submit(largeTablePipe)); err != nil {
		t.Fatal(err)
	}
	f.finished("m")
	replica := f.start("replica", "serving")
	defer f.stop()
	t.Logf("the replica answers after %v, and has needed %d MB", f.awaitAges(0), replica.peakMegabytes())

	for round := 1; round <= 10; round++ {
		f.changeCustomers(r, round)
		pay(round)
		if round == 6 { // the pipe pauses while the table does not fit, and then catches up
			restart("120MiB")
			pay(round)
			if st := f.wait("right", "--state", tidemill.JobPaused); !strings.Contains(st.Reason, "does not fit") {
				t.Errorf("the pipe is paused because %s", st.Reason)
			}
			restart("off")
			if err := f.runJSON(nil, "job", "right", "resume", "--data-dir", f.dataDir("stream")); err != nil {
				t.Fatal(err)
			}
		}
	}
	const payments = 12 * paymentsPerRound
	proctest.Until(t, waitTimeout, "all payments to get the row of their round", func() bool {
		var topic struct{ Next tidemill.Cut }
		return f.runJSON(&topic, "topic", "right", "--data-dir", f.dataDir("stream")) == nil && topic.Next.Rows() == payments
	})
	proctest.Until(t, waitTimeout, "the pipe to drop the rows of earlier rounds", func() bool { return f.trained("right", payments).Pipe.Joins[0].Bytes < 200e6 })
	f.awaitAges(10)
	peak := replica.peakMegabytes()
	t.Logf("after ten million updates it has needed %d MB", peak)
	if peak > 300 {
		t.Error("that is more than 300 MB")
	}
	replica.Kill()
	began := time.Now()
	replica = f.start("replica", "serving")
	f.awaitAges(10)
	t.Logf("after a kill it answers in %v, and has needed %d MB", time.Since(began), replica.peakMegabytes())

	conn, err := rpc.Dial(replica.Info().GRPC, rpc.ClientConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	withKeys, withValues := prepareRequests(t, r, true), prepareRequests(t, r, false)
	var ratios []float64
	for range 5 {
		keys, values := requestRate(t, oipclient.New(conn), withKeys), requestRate(t, oipclient.New(conn), withValues)
		t.Logf("%.0f requests a second with the keys, %.0f with the values", keys, values)
		ratios = append(ratios, keys/values)
	}
	slices.Sort(ratios)
	t.Logf("the ratios are %.2f", ratios)
	if ratios[2] < 0.8 {
		t.Error("their median is below 0.8")
	}
}
