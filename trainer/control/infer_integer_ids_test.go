package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
)

// offlineOnIntegers returns an Offline whose topic has a time and integer columns.
func offlineOnIntegers(t *testing.T) *Offline {
	fields := []arrow.Field{{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true}}
	for _, name := range []string{"terminal_id", "card", "cents", "device", "logins_num", "y"} {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Int64, Nullable: true})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	defer b.Release()
	for i := range int64(200) {
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(1_767_225_600_000 + i*i*1000))
		for k, v := range []int64{i % 17, i % 13, i * 37 % 1000, (1 + i%7) << 60, i % 5, i % 2} {
			b.Field(k + 1).(*array.Int64Builder).Append(v)
		}
	}
	rows, stream, files := b.NewRecordBatch(), mem.New(mem.Config{}), memblob.OpenBucket(nil)
	t.Cleanup(func() {
		rows.Release()
		stream.Close()
		files.Close()
	})
	topic, err := stream.Create(t.Context(), "t", 1, rows.Schema())
	if err == nil {
		_, err = topic.Append(t.Context(), 0, rows, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	offline, err := NewOffline(topic, files)
	if err != nil {
		t.Fatal(err)
	}
	return offline
}

// Integer ids become categories, and other integers do not. The statement that is printed for the job has the same categories.
func TestIntegerIDs(t *testing.T) {
	offline := offlineOnIntegers(t)
	complete := func(job string) (s *tidemill.Spec, categories, notes string) {
		t.Helper()
		s, said, err := offline.Complete(t.Context(), &jobs.Submission{YAML: []byte(job), File: "job"})
		if err != nil {
			t.Fatalf("%s: %v", job, err)
		}
		for _, f := range s.Features {
			if f.Hash != nil {
				categories += f.Name + " "
			}
		}
		return s, strings.TrimSpace(categories), strings.Join(said, "\n")
	}
	statement := func(with, list string) string {
		return fmt.Sprintf("CREATE MODEL m %s AS SELECT %s, cents, y AS label FROM t", with, list)
	}
	const (
		window = "COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW) AS tx_num"
		logins = "(SELECT COUNT(*) FROM l WHERE l.card = t.card AND l.ts BETWEEN t.ts - INTERVAL '1' HOUR AND t.ts) AS logins_num"
		file   = "model: m\nstream: {topic: t}\nlabel: {column: y}\n"
	)
	for _, c := range []struct{ job, categories, note string }{
		{statement("", "card"), "", ""},
		{statement("", "terminal_id"), "terminal_id", "WITH (features.terminal_id.raw = TRUE)"},
		{statement("", "terminal_id AS place, card AS cardNo"), "place cardNo", "has the name of an id"},
		{statement("", "COALESCE(terminal_id, 0) AS terminal_id"), "terminal_id", "has the name of an id"},
		{statement("", "card, "+window), "card", `"card" is the key of a window`},
		{statement("", "card, "+logins), "card", `"card" is the key of a join`},
		{statement("WITH (label.delay = '1h')", "card, "+strings.Replace(window, "COUNT(*)", "AVG(y)", 1)), "card", `"card" is the key of a window`},
		{statement("", "card, "+strings.Replace(window, "BY card", "BY CAST(card AS VARCHAR)", 1)), "card", `"card" is the key of a window`},
		{statement("", "device"), "device", "holds long ids"},
		{statement("WITH (architecture.kind = 'fm')", "terminal_id"), "terminal_id", "features.terminal_id.standardize = TRUE"},
		{statement("WITH (architecture.kind = 'fm', features.terminal_id.standardize = TRUE)", "terminal_id"), "", ""},
		{statement("WITH (features.terminal_id.raw = TRUE)", "terminal_id"), "", ""},
		{statement("WITH (features.terminal_id.log1p = TRUE)", "terminal_id"), "", ""},
		{statement("", "CAST(terminal_id AS DOUBLE) AS terminal_id"), "", ""},
		{file + "features: [{column: terminal_id}]", "terminal_id", "add raw: true"},
		{file + "features: [{column: terminal_id, raw: true}]", "", ""},
		{file + "features: [{column: terminal_id}]\narchitecture: {kind: logistic}", "terminal_id", "standardize: true"},
		{file + "features: [{column: terminal_id}, {name: each, column: terminal_id, hash: {}}]", "each", ""},
	} {
		s, categories, notes := complete(c.job)
		if categories != c.categories || !strings.Contains(notes, c.note) || (c.note == "" && strings.Contains(notes, "integer column")) {
			t.Errorf("%s\nhas the categories %q, want %q; notes: %s", c.job, categories, c.categories, notes)
		}
		doc, err := spec.Parse(spec.Write(s), "job") // as tidemill job --sql does
		if err != nil {
			t.Fatalf("%s: %v", c.job, err)
		}
		printed, err := sql.Write(doc.Spec)
		if err != nil {
			t.Fatalf("%s: %v", c.job, err)
		}
		if _, again, _ := complete(printed); again != categories && !strings.Contains(c.job, logins) { // the printed statement lacks the join, and logins_num has the name of an id
			t.Errorf("%s\nhas the categories %q, want %q", printed, again, categories)
		}
	}
}
