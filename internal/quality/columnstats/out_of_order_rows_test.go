package columnstats

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func TestOrder(t *testing.T) {
	for name, c := range map[string]struct {
		at    func(i int64) int64 // in seconds
		found bool
	}{
		"in order":          {func(i int64) int64 { return i }, false},
		"slightly shuffled": {func(i int64) int64 { return i + i*7%50 }, false},
		"one in the future": {func(i int64) int64 { return i + map[int64]int64{9: 1e9}[i] }, false},
		"in key order":      {func(i int64) int64 { return i * 7919 % 10_000 }, true},
	} {
		census := New(nil, "ts")
		census.Tolerated = time.Minute
		var times []int64
		for i := range int64(500) {
			times = append(times, 1000*c.at(i))
		}
		census.AddEventTimes(times)
		if found := census.Findings(New(nil, "ts")); (len(found) > 0) != c.found {
			t.Errorf("%s: %v", name, found)
		}
	}
}

func TestRecordFindings(t *testing.T) {
	for text, want := range map[string]string{"__debezium_unavailable_value": "REPLICA IDENTITY FULL", "j3g=": "base64", "paid": ""} {
		c := New([]string{"a"}, "")
		b := array.NewStringBuilder(memory.DefaultAllocator)
		b.AppendValues(slices.Repeat([]string{text}, 30), nil)
		c.countSuspiciousTexts("a", b.NewArray())
		if found := c.misreadRecordFindings(); (len(found) == 0) != (want == "") || want != "" && !strings.Contains(found[0].What, want) {
			t.Errorf("%s: %v", text, found)
		}
	}
	c := New(nil, "")
	for range minGoneRows {
		c.CountRecordOfOtherType()
	}
	if c.HasTooLittleData() || len(c.misreadRecordFindings()) != 1 {
		t.Errorf("only other types: %v", c.misreadRecordFindings())
	}
}
