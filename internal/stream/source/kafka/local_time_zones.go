package kafka

import (
	"cmp"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// addZonesForLocalTimes returns columns with a Zone for each timestamp column whose sampled times have no offset from UTC. Such a
// column holds local times, as it would if it came from a file. jobZone is the job's time.zone. Only with a job's zone
// can a column also hold a mix of both kinds.
func (f *recordFormat) addZonesForLocalTimes(columns []tidemill.ColumnSpec, jobZone string, records []*kgo.Record) ([]tidemill.ColumnSpec, error) {
	open := func(c tidemill.ColumnSpec) bool { return c.Type == "timestamp" && c.Zone == "" }
	if !slices.ContainsFunc(columns, open) {
		return columns, nil
	}
	// A time that is the same in UTC and in another zone has no offset of its own.
	shifted := *f
	other, err := zone.New("Etc/GMT-1")
	if err != nil {
		return nil, err
	}
	shifted.zones = slices.Repeat([]*zone.Converter{other}, len(columns))
	inUTC, err := f.decodeValidRecords(records)
	if err != nil {
		return nil, err
	}
	defer inUTC.Release()
	inOther, err := shifted.decodeValidRecords(records)
	if err != nil {
		return nil, err
	}
	defer inOther.Release()
	columns = slices.Clone(columns)
	for i := range columns {
		a, isTime := inUTC.Column(i).(*array.Timestamp)
		b, _ := inOther.Column(i).(*array.Timestamp)
		if !isTime || !open(columns[i]) {
			continue
		}
		local := 0
		for row := range a.Len() {
			if a.IsValid(row) && a.Value(row) == b.Value(row) {
				local++
			}
		}
		if local > 0 && (jobZone != "" || local == a.Len()-a.NullN()) {
			columns[i].Zone = cmp.Or(jobZone, "UTC")
		}
	}
	return columns, nil
}

// decodeValidRecords returns the rows of the records that can be read. The caller releases them.
func (f *recordFormat) decodeValidRecords(records []*kgo.Record) (arrow.RecordBatch, error) {
	d, err := f.decoder(memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	defer d.Release()
	for _, r := range records {
		_ = d.Add(r) // the trial has reported the records that cannot be read
	}
	return d.Take(), nil
}
