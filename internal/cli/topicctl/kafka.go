package topicctl

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// specForKafkaTopic returns a spec whose stream is the Kafka topic that the options describe, or nil if they set neither Kafka nor
// Job.
func specForKafkaTopic(ctx context.Context, o *Options) (_ *tidemill.Spec, err error) {
	k, p, topic := o.Kafka, &o.Target, o.Name
	switch {
	case k != nil && o.Job != "":
		return nil, tidemill.Invalid("--kafka and --job cannot be combined", "give one or the other")
	case k == nil && o.Registry != "":
		return nil, tidemill.Invalid("--registry needs --kafka", "name a broker with --kafka HOST:PORT")
	case k != nil:
		k.Registry = cmp.Or(o.Registry, p.DefaultSchemaRegistry())
		if k.Format, err = kafka.DetectFormat(ctx, kafka.Config{Spec: k}, topic); err != nil {
			return nil, err
		}
		k.Compacted = true // accept a compacted topic, because it is only displayed and not trained on
		return &tidemill.Spec{Stream: tidemill.StreamSpec{Topic: topic, Kafka: k}}, nil
	case o.Job == "":
		return nil, nil
	}
	var text []byte
	if input.IsFileArgument(o.Job) {
		text, err = input.ReadJob(o.Stdin, o.Job)
	} else {
		text, err = p.FetchJobFile(ctx, o.Job)
	}
	if err != nil {
		return nil, err
	}
	job, _, err := control.Draft(&jobs.Submission{YAML: text, File: o.Job})
	if err != nil {
		return nil, err
	}
	if job.Stream.Kafka == nil {
		return nil, tidemill.Invalid("%s reads no topic in Kafka", "leave out --job", o.Job)
	}
	job.Stream.Topic = topic
	return job, nil
}

// findJobReadingKafkaTopic returns a job of the cluster that reads a Kafka topic of this name. If there is none, or the cluster cannot be asked, it
// returns notFound.
func findJobReadingKafkaTopic(ctx context.Context, con display.Console, p *connect.Target, topic string, notFound error) (*tidemill.Spec, error) {
	c, err := p.Connect()
	if err != nil {
		return nil, notFound
	}
	defer c.Close()
	list, _ := connect.CallWithRetry(ctx, c, c.Jobs.List)
	var found *tidemill.Spec
	for _, st := range list {
		if st.Topic != topic {
			continue
		}
		text, err := connect.CallJobService(ctx, c, st.Job, c.Jobs.Spec)
		doc, parseErr := spec.Parse([]byte(text), st.Job)
		if errors.Join(err, parseErr) != nil || doc.Spec.Stream.Kafka == nil {
			continue
		}
		if found == nil {
			found = doc.Spec
			con.Notef("topic %s is in Kafka at %s, and is shown as job %s reads it", topic, strings.Join(found.Stream.Kafka.Brokers, ","), st.Job)
		} else if !reflect.DeepEqual(found.Stream.Kafka, doc.Spec.Stream.Kafka) {
			con.Notef("job %s reads it with other settings; --job %[1]s shows these", st.Job)
		}
	}
	if found == nil {
		return nil, notFound
	}
	return found, nil
}
