package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/serving/modelfile"
)

// An itemCell tests a model that recommends items of one type. User uN mostly plays item N.
type itemCell struct {
	*taskCell
	item func(n int) any
}

// Lists of any length, and items of every type, pass through each entrance unchanged.
func TestItemsAtEveryEntrance(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains a job for each type of item")
	cluster := startTaskCluster(t, t.TempDir())
	for name, item := range map[string]func(n int) any{
		"text":   func(n int) any { return fmt.Sprint("é ", n) },
		"int64":  func(n int) any { return int64(1<<53 + 1 + n) },
		"uint64": func(n int) any { return 1<<63 + 1 + uint64(n) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := itemCell{&taskCell{T: t, taskModel: &taskModel{cluster: cluster, name: "plays_" + name}}, item}
			c.train()
			c.checkCommand()
			c.checkInference()
			c.checkTensorFlow()
			c.checkModelFile()
		})
	}
}

const playRows = 800

// play returns the n-th row of the log.
func (c itemCell) play(n int) modelfile.Row {
	user, item := n%5, n%5
	if n%7 == 0 {
		item = n % 23
	}
	return modelfile.Row{"ts": firstRowTime().Add(time.Duration(n) * time.Minute).Format(time.RFC3339), "user": fmt.Sprint("u", user), "item": c.item(item)}
}

// logFile returns the path of the log, as an Arrow file.
func (c itemCell) logFile() string {
	itemType := map[string]arrow.DataType{"BYTES": arrow.BinaryTypes.String, "INT64": arrow.PrimitiveTypes.Int64, "UINT64": arrow.PrimitiveTypes.Uint64}[c.datatype()]
	fields := []arrow.Field{{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "user", Type: arrow.BinaryTypes.String}, {Name: "item", Type: itemType, Nullable: true}}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	defer b.Release()
	var err error
	for n := range playRows {
		for k, f := range fields {
			err = errors.Join(err, b.Field(k).AppendValueFromString(fmt.Sprint(c.play(n)[f.Name])))
		}
	}
	rows := b.NewRecordBatch()
	defer rows.Release()
	var data strings.Builder
	w := ipc.NewWriter(&data, ipc.WithSchema(rows.Schema()))
	if err := errors.Join(err, w.Write(rows), w.Close()); err != nil {
		c.Fatal(err)
	}
	return tempTextFile(c.T, "plays.arrow", data.String())
}

func (c itemCell) train() {
	c.cluster.mustRun(c.T, "produce", c.name, c.logFile())
	c.cluster.mustRun(c.T, "submit", "--topic", c.name, "--recommend", "item", "--by", "user", "--until-end")
	users := tempTextFile(c.T, "users.csv", "user\nu1\n")
	champion := c.cluster.awaitJob(c.T, c.name)["champion"]
	retryUntilNil(c.T, func() error {
		out, err := c.cluster.run(c.T, "predict", c.name, "--file", users, "--json")
		if err == nil && jsonLines(c.T, out)[0]["version"] != champion {
			err = fmt.Errorf("version %v does not serve: %s", champion, out)
		}
		return err
	})
}

// list returns some items as JSON.
func (c itemCell) list(numbers ...int) string {
	items := []any{}
	for _, n := range numbers {
		items = append(items, c.item(n))
	}
	text, _ := json.Marshal(items)
	return string(text)
}

// wantParts checks that a text has the parts in their order.
func (c itemCell) wantParts(text string, parts ...string) {
	c.Helper()
	rest := text
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			c.Errorf("%q is missing in:\n%s", part, text)
			return
		}
	}
}

func (c itemCell) checkCommand() {
	predict := func(flags ...string) string {
		return c.cluster.mustRun(c.T, append([]string{"predict", c.name}, flags...)...)
	}
	items := func(numbers ...int) string { return `"items":` + c.list(numbers...) }
	c.wantParts(predict("--row", "user=u1,(top)=1", "--row", "user=u1,(among)=[]"),
		"user u1: prediction 0.", "ITEMS", fmt.Sprint("\n", c.item(1), " "), "seen before\n\n", "user u1", "no items")
	c.wantParts(predict("--json", "--row", `{"user": "u1", "(among)": []}`), items())
	c.wantParts(predict("--json", "--row", fmt.Sprint("history=", c.item(1), ",(among)=", c.item(2))), items(2))

	requests := fmt.Sprintf(`{"user": "u1", "(among)": %s}
{"user": "u1", "(among)": %s, "(exclude)": %s}
{"user": "u1", "(among)": []}
{"user": "u2", "(top)": 1}
`, c.list(2, 1, 999), c.list(2, 1), c.list(1))
	path := tempTextFile(c.T, "requests.jsonl", requests)
	want := []string{items(1, 2), items(2), items(), items(2)}
	c.wantParts(predict("--file", path, "--json"), want...)
	// A written table has the requests, which can be read again, and the lists.
	for _, name := range []string{"out.csv", "out.parquet"} {
		output := filepath.Join(c.TempDir(), name)
		predict("--file", path, "--output", output)
		c.wantParts(predict("--file", output, "--json"), want...)
		if name == "out.csv" {
			c.wantParts(c.readFile(output), `""seen before""`, ",[],[],[],")
			continue
		}
		c.cluster.mustRun(c.T, "produce", c.name+"_requests", output)
		c.wantParts(c.cluster.mustRun(c.T, "topic", c.name+"_requests", "--head", "9", "--json"), want...)
	}

	pipe := fmt.Sprintf("INSERT INTO %[1]s_next SELECT PREDICT(%[1]s) AS next FROM %[1]s_requests", c.name)
	c.cluster.submit(c.T, "pipe.sql", pipe)
	c.cluster.awaitJob(c.T, c.name+"_next")
	c.wantParts(strings.ReplaceAll(c.cluster.mustRun(c.T, "topic", c.name+"_next", "--head", "9", "--json"), "next_", ""), want...)

	_, err := c.cluster.run(c.T, "predict", c.name, "--row", "user=u1,(exclude)=[1")
	c.wantError(err, `row 1 has a malformed list in column "(exclude)"`)
	_, err = c.cluster.run(c.T, "predict", c.name, "--row", "user=u1,(excluded)=1")
	c.wantError(err, `the model has no input "(excluded)"`)
}

// datatype returns the datatype of the items.
func (c itemCell) datatype() string {
	return map[string]string{"string": "BYTES", "int64": "INT64", "uint64": "UINT64"}[fmt.Sprintf("%T", c.item(0))]
}

// An export gives the served items, from a history or from a replay.
func (c itemCell) checkModelFile() {
	m, err := modelfile.Load(c.Context(), c.export())
	if err != nil {
		c.Fatal(err)
	}
	defer m.Close()
	var log []modelfile.Row
	var history, times []any
	for n := range playRows {
		log = append(log, c.play(n))
		if log[n]["user"] == "u0" {
			history = slices.Insert(history, 0, log[n]["item"])
			times = slices.Insert(times, 0, any(firstRowTime().Add(time.Duration(n)*time.Minute).UnixMilli()))
		}
	}
	now := c.play(playRows)["ts"]
	own, err := m.Recommend(c.Context(), modelfile.Row{"ts": now, "history": history, "history_times": times}, modelfile.Row{"history": history, "(among)": []any{}})
	if err != nil || len(own[0]) != 10 || own[0][0].Item != c.item(0) || len(own[1]) != 0 {
		c.Fatalf("got %v, %v", own, err)
	}
	var items, why []any
	var probabilities []float32
	for _, r := range own[0] {
		items, probabilities, why = append(items, r.Item), append(probabilities, float32(r.Probability)), append(why, r.Why)
	}
	served := c.cluster.mustRun(c.T, "predict", c.name, "--json", "--row", fmt.Sprint("user=u0,ts=", now))
	for _, list := range []any{items, probabilities, why} {
		text, _ := json.Marshal(list)
		c.wantParts(served, string(text))
	}

	replayed, err := m.ReplayRecommend(c.Context(), append(log, modelfile.Row{"ts": now, "user": "u0"})...)
	if err != nil || !reflect.DeepEqual(replayed[playRows], own[0]) {
		c.Errorf("the replay ends with %v, %v; want %v", replayed[max(0, len(replayed)-1):], err, own[0])
	}
	_, err = m.Recommend(c.Context(), modelfile.Row{"user": "u0"})
	c.wantError(err, "windowed aggregates are missing: history")
}
