package upgrade

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func upgradedJob(t *testing.T, record string, format int) tidemill.Assignment {
	t.Helper()
	var a tidemill.Assignment
	if err := json.Unmarshal([]byte(record), &a); err != nil {
		t.Fatal(err)
	}
	if err := Job([]byte(record), format, &a); err != nil {
		t.Fatal(err)
	}
	return a
}

// Each edition has the former meanings of all later ones, and more. The last one has only those of dates, and needs no conversion.
func TestEditionsOnlyLoseFormerMeanings(t *testing.T) {
	later := tidemill.Former{UTCDates: true, DaysAsSeconds: true}
	for e := of85f9f36; e >= 0; e-- {
		a := upgradedJob(t, fmt.Sprintf(`{"spec":{"rules":%d}}`, e), 0)
		if isLast := e == of85f9f36; a.Unconverted == isLast || (a.Spec.Former == later) != isLast {
			t.Errorf("edition %d: %+v", e, a)
		}
		now, was := reflect.ValueOf(a.Spec.Former), reflect.ValueOf(later)
		for i := range now.NumField() {
			if now.Field(i).IsZero() && !was.Field(i).IsZero() {
				t.Errorf("edition %d lacks %s", e, now.Type().Field(i).Name)
			}
		}
		later = a.Spec.Former
	}
}

func TestOnlyOldRecordsAreUpgraded(t *testing.T) {
	const record = `{"spec":{"stream":{"kafka":{"format":"json"},
		"pipes":[{"rules":3,"kafka":{"format":"json"}},{"rules":7,"kafka":{"format":"json","rules":7}}]}}}`
	if a := upgradedJob(t, record, tidemill.JobRecordFormat); a.Unconverted || a.Spec.Former != (tidemill.Former{}) || a.Spec.Stream.Kafka.PlainRecords {
		t.Errorf("a current record: %+v", a)
	}
	s := upgradedJob(t, record, 0).Spec
	if !s.Former.ZeroStart || s.Train.Order != tidemill.OrderOff || !s.Stream.Kafka.PlainRecords {
		t.Errorf("a record without an edition: %+v", s)
	}
	if old, last := s.Stream.Pipes[0], s.Stream.Pipes[1]; !old.Former.EmptyIsText || !old.Kafka.PlainRecords || last.Former != (tidemill.Former{UTCDates: true, DaysAsSeconds: true}) || last.Kafka.PlainRecords {
		t.Errorf("its pipes: %+v", s.Stream.Pipes)
	}
}

// Each conversion keeps more than the one before, but none keeps a leak.
func TestNoConversionKeepsALeak(t *testing.T) {
	for i, s := range Conversions(&tidemill.Spec{Former: of32a3f23.former()}) {
		if f := s.Former; f.VisibleTies || f.VisibleLabelSources || f.EmptyIsText != (i > 0) || f.NoQuantiles != (i > 1) {
			t.Errorf("conversion %d: %+v", i, f)
		}
	}
}

func TestOlderNodes(t *testing.T) {
	older, own := tidemill.Protocols{Min: 1, Max: 1}, tidemill.Protocols{Min: 1, Max: 2}
	type members = map[string]tidemill.Protocols
	var nodes OlderNodes
	now := time.Unix(0, 0)
	for _, step := range []struct {
		what    string
		after   time.Duration
		members members
		want    []string
	}{
		{"two run the older release", 0, members{"a-1": older, "b-1": older, "c-1": own}, []string{"a", "b"}},
		{"their leases have ended", time.Second, members{"c-1": own}, []string{"a", "b"}},
		{"one has two leases", time.Second, members{"a-1": older, "a-2": own}, []string{"a", "b"}},
		{"it is upgraded", time.Second, members{"a-2": own}, []string{"b"}},
		{"the other stays away", OlderNodeMemory, members{"a-2": own}, nil},
	} {
		now = now.Add(step.after)
		if nodes = nodes.Step(own, step.members, now); !slices.Equal(nodes.Names(), step.want) {
			t.Errorf("%s: %v", step.what, nodes.Names())
		}
	}
}
