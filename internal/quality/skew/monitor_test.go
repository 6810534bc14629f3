package skew

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

func TestNoticeNamesRowsLeftOutAfterOutages(t *testing.T) {
	pipes := []wire.PipeStatus{
		{Name: "other", Into: "elsewhere", LeftOut: map[string]int64{"outage": 5}},
		{Name: "join", Into: "settled", Labels: "refunds", LeftOut: map[string]int64{"outage": 397}},
		{Name: "whole", Into: "complete", LeftOut: map[string]int64{"young": 9}},
	}
	notice := func(topic string) string {
		s := &tidemill.Spec{Stream: tidemill.StreamSpec{Topic: topic, Follow: "events"}}
		return windowMismatchNotice(s, &jobs.WindowParityCheck{Column: "n", Share: 0.085, Rows: 500}, describeLeftOutRows(topic, pipes)).What
	}
	if got := notice("settled"); !strings.Contains(got, "Pipe join has left out 397 rows after outages of topic refunds") {
		t.Error(got)
	}
	if got := notice("complete"); strings.Contains(got, "left out") {
		t.Error(got)
	}
}
