package fleet

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/system/process"
)

// The topics of TestRandomJoins, with their columns as DuckDB declares them. The first column numbers the rows of the log.
var joinedTopics = map[string]string{
	"events":  "n BIGINT, ts TIMESTAMPTZ, who BIGINT, part BIGINT, y BIGINT",
	"history": "n BIGINT, id BIGINT, changed TIMESTAMPTZ, v DOUBLE, word VARCHAR, next BIGINT, __deleted BOOLEAN",
	"pairs":   "n BIGINT, id BIGINT, part BIGINT, changed TIMESTAMPTZ, v DOUBLE, word VARCHAR, next BIGINT, __deleted BOOLEAN",
	"current": "n BIGINT, id BIGINT, v DOUBLE, word VARCHAR, next BIGINT, __deleted BOOLEAN",
	"logins":  "n BIGINT, id BIGINT, ts TIMESTAMPTZ, v DOUBLE, word VARCHAR",
}

// tableKeys lists the columns that identify a row of each table.
var tableKeys = map[string]string{"history": "id, changed", "pairs": "id, part, changed", "current": "id"}

// A randomQuery joins events with tables and with a stream.
type randomQuery struct {
	items      []string // named x0, x1 and so on
	from, duck string   // the FROM clause, and the same without FOR SYSTEM_TIME, which DuckDB lacks
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func newRandomQuery(r *rand.Rand) *randomQuery {
	q, keys := &randomQuery{from: "events e", duck: "events e"}, []string{"e.who"}
	add := func(format string, args ...any) {
		q.items = append(q.items, fmt.Sprintf(format, args...)+fmt.Sprint(" AS x", len(q.items)))
	}
	for i := range 1 + r.IntN(3) {
		table, alias := pick(r, "history", "pairs", "current"), fmt.Sprint("t", i)
		on := alias + ".id = " + pick(r, keys...)
		if table == "pairs" {
			on += " AND e.part = " + alias + ".part"
		}
		condition := pick(r, "e.ts >=", "e.ts >=", "e.ts >", "e.ts - INTERVAL '2' HOUR >=", "e.ts - INTERVAL '1' DAY >")
		join := fmt.Sprintf("ASOF LEFT JOIN %s %s ON %s AND %s %[2]s.changed", table, alias, on, condition)
		if table == "current" {
			join = fmt.Sprintf("LEFT JOIN current %s ON %s", alias, on)
		}
		q.duck += "\n" + join
		if table != "current" && condition == "e.ts >=" && r.IntN(2) == 0 {
			join = fmt.Sprintf("LEFT JOIN %s FOR SYSTEM_TIME AS OF e.ts %s ON %s", table, alias, on)
		}
		q.from, keys = q.from+"\n"+join, append(keys, alias+".next")
		add(pick(r, "ABS(%s.v)", "%s.v * 2 + e.part", "COALESCE(%s.v, -1)"), alias)
		add("UPPER(%s.word)", alias)
	}
	for range r.IntN(4) {
		where := fmt.Sprintf("FROM logins l WHERE l.id = %s AND l.ts %s e.ts - INTERVAL '%d' HOUR AND l.ts %s e.ts%s%s", pick(r, keys...),
			pick(r, ">", ">="), pick(r, 3, 10, 48), pick(r, "<", "<="), pick(r, "", " - INTERVAL '1' HOUR"), pick(r, "", " AND l.word <> 'w1'", " AND l.v > 2"))
		add(pick(r, "(SELECT COUNT(*) %s)", "(SELECT COUNT(l.v) %s)", "(SELECT SUM(l.v) %s)", "(SELECT AVG(l.v + 1) %s)", "(SELECT MIN(l.v) %s)",
			"COALESCE((SELECT MAX(l.v) %s), 0)", "EXISTS (SELECT 1 %s)", "NOT EXISTS (SELECT 1 %s)"), where)
	}
	return q
}

// A randomHistory generates the rows of joinedTopics, day by day. Times are whole hours, so that many are equal. Few keys get most rows.
type randomHistory struct {
	r    *rand.Rand
	day  int
	rows map[string][]string // the CSV lines of each topic so far
}

// add appends n rows to a topic, and returns them. Rows of tables may be days late or early, and any value may be null.
func (h *randomHistory) add(topic string, n int) []string {
	r, before := h.r, len(h.rows[topic])
	for range n {
		hour := 24*h.day + r.IntN(24)
		if topic != "events" {
			hour += pick(r, 0, 0, 0, 0, -24, -72, 24)
		}
		at, key := time.Date(2026, 3, 1, hour, 0, 0, 0, time.UTC).Format(time.RFC3339), fmt.Sprint(r.IntN(1+r.IntN(1+r.IntN(60))))
		values := map[string]any{
			"n": len(h.rows[topic]), "ts": at, "changed": at, "who": key, "id": key, "part": r.IntN(2), "y": r.IntN(2),
			"v": fmt.Sprintf("%.2f", float64(r.IntN(24))/4), "word": fmt.Sprint("w", r.IntN(4)), "next": r.IntN(20), "__deleted": r.IntN(8) == 0,
		}
		if r.IntN(4) == 0 {
			values[pick(r, "who", "id", "changed", "v", "v", "word", "next")] = ""
		}
		var line []string
		for _, name := range columnNames(topic) {
			line = append(line, fmt.Sprint(values[name]))
		}
		h.rows[topic] = append(h.rows[topic], strings.Join(line, ","))
	}
	return h.rows[topic][before:]
}

func columnNames(topic string) (names []string) {
	for column := range strings.SplitSeq(joinedTopics[topic], ", ") {
		names = append(names, strings.Fields(column)[0])
	}
	return names
}

func writeText(t *testing.T, name string, lines ...string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// byDuckDB returns the query's rows with the tables as they are now. It first applies the deletes, and keeps the last of
// several rows with one key and time.
func (h *randomHistory) byDuckDB(t *testing.T, q *randomQuery) []map[string]any {
	t.Helper()
	var script []string
	for topic, columns := range joinedTopics {
		keys, view := tableKeys[topic], "* FROM %[1]s_log"
		if keys != "" {
			view = keys + ", CASE WHEN NOT __deleted THEN COLUMNS(['v', 'word', 'next']) END AS '\\0' FROM %[1]s_log WHERE " +
				strings.ReplaceAll(keys, ",", " IS NOT NULL AND") + " IS NOT NULL QUALIFY row_number() OVER (PARTITION BY " + keys + " ORDER BY n DESC) = 1"
		}
		script = append(script, fmt.Sprintf("CREATE TABLE %[1]s_log (%s); COPY %[1]s_log FROM '%[3]s' (HEADER false); CREATE TABLE %[1]s AS SELECT "+view+";",
			topic, columns, writeText(t, "rows.csv", h.rows[topic]...)))
	}
	return queryRows(t, append(script, fmt.Sprintf("SELECT %s FROM %s ORDER BY e.n", strings.Join(q.items, ", "), q.duck))...)
}

// queryRows returns the rows that DuckDB gives for the last of some statements.
func queryRows(t *testing.T, script ...string) (rows []map[string]any) {
	t.Helper()
	out, err := process.Run(t.Context(), cmp.Or(os.Getenv("TIDEMILL_TEST_PYTHON"), "python3"), "testdata/run_query.py", writeText(t, "query.sql", script...))
	if err == nil {
		err = json.Unmarshal(out, &rows)
	}
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

// firstDifference describes the first value of want that got does not have, or returns "".
func firstDifference(got, want []map[string]any) string {
	if len(got) != len(want) {
		return fmt.Sprintf("%d rows, want %d", len(got), len(want))
	}
	for i := range want {
		for name, w := range want[i] {
			if g := got[i][name]; fmt.Sprintf("%.5v", g) != fmt.Sprintf("%.5v", w) {
				return fmt.Sprintf("%s of row %d is %v, want %v", name, i, g, w)
			}
		}
	}
	return ""
}

// fixStreamPorts makes the node named stream keep its addresses when it is restarted.
func (f *fleet) fixStreamPorts() {
	ports := brokertest.FreePorts(f.t, 2)
	f.flags = map[string][]string{"stream": {"--stream-listen", fmt.Sprint("127.0.0.1:", ports[0]), "--gossip", fmt.Sprint("127.0.0.1:", ports[1])}}
}

// Random statements over random histories give DuckDB's values: in a pipe, in the rows of a model, and in answers to requests with only
// the keys. The node of the pipes and the replica are killed in turn, directly after rows were appended.
func TestRandomJoins(t *testing.T) {
	if os.Getenv("TIDEMILL_TEST_DUCKDB") == "" {
		t.Skip("needs DuckDB: make full-duckdb")
	}
	const days = 7
	r := seeded(t)
	f := newFleet(t)
	f.fixStreamPorts()
	roles := map[string][]string{"stream": {"stream", "trainer", "ps", "worker"}, "replica": {"serving"}}
	f.start("stream", roles["stream"]...)
	f.start("replica", roles["replica"]...)
	defer f.stop()
	run := func(args ...string) string {
		t.Helper()
		out, err := f.bin.Run(t.Context(), append(args, "--data-dir", f.dataDir("stream"))...)
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}

	h := &randomHistory{r: r, rows: map[string][]string{}}
	queries := make([]*randomQuery, testrun.Size(4, 12))
	want := make([][]map[string]any, len(queries))
	for ; h.day < days; h.day++ {
		for _, topic := range []string{"history", "pairs", "current", "logins", "events"} {
			file := writeText(t, "rows.csv", append([]string{strings.Join(columnNames(topic), ",")}, h.add(topic, pick(r, 100, 400))...)...)
			run("produce", topic, file, "--partitions", "1")
		}
		if h.day > 0 {
			victim := []string{"replica", "stream"}[h.day%2]
			f.nodes[victim].Kill()
			f.start(victim, roles[victim]...)
		}
		for i := range queries {
			if h.day == 0 {
				queries[i] = newRandomQuery(r)
				items := strings.Join(queries[i].items, ", ")
				t.Logf("m%d: SELECT %s FROM %s", i, items, queries[i].from)
				run("submit", writeText(t, "pipe.sql", fmt.Sprintf("INSERT INTO p%d SELECT %s FROM %s", i, items, queries[i].from)))
				run("submit", writeText(t, "job.sql", fmt.Sprintf("CREATE MODEL m%d WITH (architecture.kind = 'logistic', gate.mode = 'off', shards = 2, "+
					"train.snapshot.every = '100 rows') AS SELECT %s, e.y AS label FROM %s", i, items, queries[i].from)))
			}
			all := h.byDuckDB(t, queries[i])
			want[i] = append(want[i], all[len(want[i]):]...)
			first := max(0, len(all)-1000)
			awaitServedValues(f, fmt.Sprint("m", i), h.rows["events"][first:], all[first:])
		}
	}

	for i := range queries {
		for _, job := range []string{fmt.Sprint("p", i), fmt.Sprint("m", i)} {
			if st := f.trained(job, len(want[i])); st.Examples != int64(len(want[i])) {
				t.Errorf("job %s has %d rows, want %d", job, st.Examples, len(want[i]))
			}
		}
		inputs := filepath.Join(t.TempDir(), "inputs.parquet")
		job := writeText(t, "job.yaml", run("job", fmt.Sprint("m", i), "--yaml"))
		run("features", job, "--output", inputs)
		written := writeText(t, "rows.jsonl", run("topic", fmt.Sprint("p", i), "--head", "100000", "--json"))
		for name, got := range map[string][]map[string]any{"the pipe": queryRows(t, "FROM '"+written+"'"), "the model": queryRows(t, "SELECT COLUMNS('^x') FROM '"+inputs+"'")} {
			if d := firstDifference(got, want[i]); d != "" {
				t.Errorf("query %d, in %s: %s", i, name, d)
			}
		}
	}
}

// awaitServedValues waits until the replica derives the wanted columns from the keys and times of events.
func awaitServedValues(f *fleet, model string, events []string, want []map[string]any) {
	f.t.Helper()
	request := e2e.OutputRequest{Addr: f.nodes["replica"].Info().HTTP, Model: model, Columns: map[string][]any{}, Outputs: slices.Sorted(maps.Keys(want[0]))}
	for _, line := range events {
		for c, value := range strings.Split(line, ",") {
			name := columnNames("events")[c]
			request.Columns[name] = append(request.Columns[name], value)
		}
	}
	difference, began := "", time.Now()
	proctest.Until(f.t, waitTimeout, "the answers of "+model, func() bool {
		outputs, err := request.Send(f.t.Context())
		got := make([]map[string]any, len(events))
		for i := range got {
			got[i] = map[string]any{}
			for name, values := range outputs {
				got[i][name] = values[i]
			}
		}
		if difference = firstDifference(got, want); difference != "" && time.Since(began) > waitTimeout/4 {
			f.t.Fatalf("requests to %s: %s; %v", model, difference, err)
		}
		return difference == ""
	})
}
