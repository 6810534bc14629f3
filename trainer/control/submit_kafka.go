package control

import (
	"cmp"
	"context"
	"reflect"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// inferKafkaColumns infers the columns of a Kafka topic, and verifies them on a sample of its records.
func (j *openedJob) inferKafkaColumns(ctx context.Context) error {
	job := *j.doc.Spec
	k := job.Stream.Kafka
	if k == nil {
		return nil
	}
	isAsHost := false
	if j.host != nil && j.host.Stream.Kafka != nil { // a rival reads the same rows as its model
		host, own := j.host.Stream.Kafka, *k
		own.Deletes = cmp.Or(own.Deletes, host.Deletes)
		if own.Schema == nil {
			own.Schema = host.Schema
		}
		if own.Format == host.Format && own.Proto == host.Proto { // submit may have set these
			own.Message, own.Avro, own.KeySchema, own.PlainRecords = cmp.Or(own.Message, host.Message), cmp.Or(own.Avro, host.Avro), host.KeySchema, host.PlainRecords
			given := *k
			given.Message, given.Avro, job.Stream.Kafka = own.Message, own.Avro, &given
		}
		if host.Updates == tidemill.ChangeKeep {
			own.Updates = cmp.Or(own.Updates, host.Updates)
		}
		if isAsHost = reflect.DeepEqual(&own, host); isAsHost {
			job.Stream.Kafka = &own
		}
	}
	k, notes, err := source.CompleteJobKafkaSpec(ctx, j.svc.cfg.Source, &job)
	if err != nil {
		return openTopicError(j.doc, err)
	}
	if isAsHost { // the model of an early release reads deletes without saying so
		k.Deletes = j.host.Stream.Kafka.Deletes
	}
	j.notes = append(j.notes, notes...)
	j.doc.Change(func(s *tidemill.Spec) { s.Stream.Kafka = k })
	return nil
}
