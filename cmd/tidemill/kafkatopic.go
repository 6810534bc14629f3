package main

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/kafka"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/jobs"
)

// This file opens topics in Kafka for the commands that read them.

// defaultRegistry returns the schema registry of the node in the data directory, or "".
func (p *peer) defaultRegistry() string {
	info, _ := p.info()
	return info.Registry
}

// kafkaRouter returns a stream that also opens the Kafka topics of jobs. own may be nil if it opens no others.
func (p *peer) kafkaRouter(own source.Stream) *kafka.Router {
	return kafka.NewRouter(own, kafka.Config{Registry: p.defaultRegistry()})
}

// openKafkaTopic opens a job's topic in Kafka with the columns that submit would give it, and prints the notes on its records.
// hangUp closes the connections.
func (a *app) openKafkaTopic(ctx context.Context, p *peer, job *tidemill.Spec) (t source.Topic, hangUp func(), err error) {
	router, stream := p.kafkaRouter(nil), job.Stream
	var notes []string
	if stream.Kafka, notes, err = router.Complete(ctx, job); err == nil {
		t, err = router.OpenSpec(ctx, &stream)
	}
	if err != nil {
		_ = router.Close()
		return nil, nil, err
	}
	for _, note := range notes {
		a.say("%s", note)
	}
	return t, func() { _ = router.Close() }, nil
}

// kafkaTopicFlags tell the command topic that its topic is in Kafka.
type kafkaTopicFlags struct {
	kafkaFlags
	registry, job string
}

func (f *kafkaTopicFlags) add(cmd *cobra.Command) {
	f.kafkaFlags.add(cmd)
	cmd.Flags().StringVar(&f.registry, "registry", "", "with --kafka, URL of the schema registry (default: that of the node in --data-dir)")
	cmd.Flags().StringVar(&f.job, "job", "", "read the topic in Kafka as this job file, or this job of the cluster, does")
}

// reader returns a job that reads a topic as the flags say, or nil if they do not mention Kafka.
func (f *kafkaTopicFlags) reader(ctx context.Context, a *app, p *peer, topic string) (*tidemill.Spec, error) {
	k, err := f.check()
	switch {
	case err != nil:
		return nil, err
	case k != nil && f.job != "":
		return nil, tidemill.Invalid("--kafka and --job at once", "give one or the other")
	case k == nil && f.registry != "":
		return nil, tidemill.Invalid("--registry without --kafka", "name a broker with --kafka HOST:PORT")
	case k != nil:
		k.Registry = cmp.Or(f.registry, p.defaultRegistry())
		if k.Format, err = kafka.Detect(ctx, kafka.Config{Spec: k}, topic); err != nil {
			return nil, err
		}
		k.Compacted = true // showing a topic replays nothing
		return &tidemill.Spec{Rules: tidemill.RulesNow, Stream: tidemill.StreamSpec{Topic: topic, Kafka: k}}, nil
	case f.job == "":
		return nil, nil
	}
	var text []byte
	if isFile(f.job) {
		text, err = readInput(a.in, f.job)
	} else {
		text, err = p.jobText(ctx, f.job)
	}
	if err != nil {
		return nil, err
	}
	job, _, err := (&jobs.Submission{YAML: text, File: f.job}).Draft()
	if err != nil {
		return nil, err
	}
	if job.Stream.Kafka == nil {
		return nil, tidemill.Invalid("%s reads no topic in Kafka", "leave out --job", f.job)
	}
	job.Stream.Topic = topic
	return job, nil
}

func (p *peer) jobText(ctx context.Context, job string) ([]byte, error) {
	c, err := p.connect()
	if err != nil {
		return nil, err
	}
	defer c.close()
	text, err := about(ctx, c, job, c.jobs.Spec)
	return []byte(text), err
}

// kafkaReader returns a job of the cluster that reads a Kafka topic of this name. If there is none, or the cluster cannot be asked, it
// returns notFound.
func (a *app) kafkaReader(ctx context.Context, p *peer, topic string, notFound error) (*tidemill.Spec, error) {
	c, err := p.connect()
	if err != nil {
		return nil, notFound
	}
	defer c.close()
	list, _ := asked(ctx, c, c.jobs.List)
	var found *tidemill.Spec
	for _, st := range list {
		if st.Topic != topic {
			continue
		}
		text, err := about(ctx, c, st.Job, c.jobs.Spec)
		doc, parseErr := spec.Parse([]byte(text), st.Job)
		if errors.Join(err, parseErr) != nil || doc.Spec.Stream.Kafka == nil {
			continue
		}
		if found == nil {
			found = doc.Spec
			a.say("topic %s is in Kafka at %s, and is shown as job %s reads it", topic, strings.Join(found.Stream.Kafka.Brokers, ","), st.Job)
		} else if !reflect.DeepEqual(found.Stream.Kafka, doc.Spec.Stream.Kafka) {
			a.say("job %s reads it with other settings; --job %[1]s shows these", st.Job)
		}
	}
	if found == nil {
		return nil, notFound
	}
	return found, nil
}
