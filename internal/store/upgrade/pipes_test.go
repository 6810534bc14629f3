package upgrade

import (
	"fmt"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestPipe(t *testing.T) {
	const form = `{"reads": {"rules": %d, "stream": {"kafka": {"rules": %[2]d}}, "labels": {"kafka": {"rules": %[2]d}}, "model_topics": [{"kafka": {}}, {}]}}`
	for _, c := range []struct {
		format, edition, ofKafka int
		want                     tidemill.Former
		plain, trustsDates       bool
	}{
		{2, 3, 0, tidemill.Former{EmptyIsText: true, NoLocalTimes: true, CutTracebacks: true, OnlyLaterRepeats: true, UTCDates: true, DaysAsSeconds: true}, true, true},
		{4, 6, 6, tidemill.Former{CutTracebacks: true, UTCDates: true, DaysAsSeconds: true}, false, true},
		{3, 7, 7, tidemill.Former{UTCDates: true, DaysAsSeconds: true}, false, false},
		{8, 0, 0, tidemill.Former{}, false, false},
	} {
		var (
			former, ofZeros         tidemill.Former
			trustsDates, repeats    bool
			source, labels, ofModel = tidemill.KafkaSpec{Format: "json"}, tidemill.KafkaSpec{Format: "json"}, tidemill.KafkaSpec{Format: "json"}
		)
		err := Pipe(fmt.Appendf(nil, form, c.edition, c.ofKafka), c.format, PipeParts{
			Former: &former, Source: &tidemill.StreamSpec{Kafka: &source}, ModelTopics: []tidemill.StreamSpec{{Kafka: &ofModel}, {}},
			Labels: &PipeLabels{Kafka: &labels}, Zeros: &PipeZeros{Former: &ofZeros, TrustsAllDates: &trustsDates, RepeatsLastRow: &repeats},
		})
		if err != nil || former != c.want || ofZeros != c.want || trustsDates != c.trustsDates || repeats != (c.format <= lastPipeFormat) {
			t.Errorf("%+v: got %+v, %+v, %v, %v", c, former, ofZeros, trustsDates, err)
		}
		if source.PlainRecords != c.plain || labels.PlainRecords != c.plain || ofModel.PlainRecords != (c.format <= lastPipeFormat) {
			t.Errorf("%+v: plain records: %v, %v, %v", c, source.PlainRecords, labels.PlainRecords, ofModel.PlainRecords)
		}
	}
}

// A converted job skips the records of deletes, unless it has a column that describes them.
func TestKafkaForTrainingSkipsDeletes(t *testing.T) {
	for column, want := range map[string]string{"amount": tidemill.ChangeSkip, "op": "", "before.amount": "", "__deleted": ""} {
		k := &tidemill.KafkaSpec{Format: "json", PlainRecords: true, Schema: []tidemill.ColumnSpec{{Name: column}}}
		if got := KafkaForTraining(k); got.PlainRecords || got.Deletes != want || !k.PlainRecords || k.Deletes != "" {
			t.Errorf("%s: got %+v from %+v", column, got, k)
		}
	}
	if KafkaForTraining(nil) != nil {
		t.Error("a job without Kafka got settings for it")
	}
}
