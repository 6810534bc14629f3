package e2e

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// Produce appends CSV text to a topic, distributing the rows round-robin over the partitions.
func (s *System) Produce(topic string, partitions int, text []byte) {
	s.T.Helper()
	_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{
		Topic: topic, Partitions: partitions, Stdin: bytes.NewReader(text), ID: topic, Read: file.Options{Format: file.CSV},
	})
	if err != nil {
		s.T.Fatal(err)
	}
}

// Add appends CSV text to a topic. The producer's id depends on the text, so a repeated text adds no rows.
func (s *System) Add(topic, text string) {
	s.T.Helper()
	id := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
	_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{Topic: topic, ID: id, Read: file.Options{Format: file.CSV}, Stdin: strings.NewReader(text)})
	if err != nil {
		s.T.Fatal(err)
	}
}

// Read calls f with all rows of a topic, partition by partition.
func (s *System) Read(name string, f func(rec arrow.RecordBatch)) {
	s.T.Helper()
	topic, err := s.Stream().Open(s.Ctx, name)
	if err != nil {
		s.T.Fatal(err)
	}
	defer topic.Close()
	info, err := topic.Info(s.Ctx)
	if err != nil {
		s.T.Fatal(err)
	}
	for p := range info.Partitions {
		rows := tidemill.Range{First: info.First[p], Next: info.Next[p]}
		for b, err := range source.Scan(s.Ctx, topic, p, rows, 1000) {
			if err != nil {
				s.T.Fatal(err)
			}
			f(b.Rows)
		}
	}
}

// AwaitDeadLetters waits until a job's bad rows are in its dead-letter topic, and returns the topic's contents.
func (s *System) AwaitDeadLetters(job string) []deadletter.Letter {
	s.T.Helper()
	st := s.Status(job)
	s.Until("the dead letters of "+job, func() bool { st = s.Status(job); return st.Bad.Waiting == 0 })
	if st.BadRows == 0 {
		return nil
	}
	var out []deadletter.Letter
	s.Read(deadletter.TopicName(job), func(rec arrow.RecordBatch) {
		letters, err := deadletter.LettersFromRows(rec)
		if err != nil {
			s.T.Fatal(err)
		}
		out = append(out, letters...)
	})
	return out
}

// Rows returns the named columns of each row of a topic, as text with commas.
func (s *System) Rows(topic string, columns ...string) (all []string) {
	s.T.Helper()
	s.Read(topic, func(rec arrow.RecordBatch) {
		for i := range int(rec.NumRows()) {
			var values []string
			for _, name := range columns {
				values = append(values, rec.Column(rec.Schema().FieldIndices(name)[0]).ValueStr(i))
			}
			all = append(all, strings.Join(values, ","))
		}
	})
	return all
}
