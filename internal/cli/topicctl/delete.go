package topicctl

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/jobs"
)

// DeletedTopic describes a deleted topic.
type DeletedTopic struct {
	Topic   string `json:"topic"`
	Rows    int64  `json:"rows"`
	Deleted bool   `json:"deleted"`
	// Jobs lists the jobs that were trained on the topic. Their versions, snapshots and dead letters still hold some of its
	// rows.
	Jobs []string `json:"jobs,omitempty"`
}

// Delete deletes a topic that no job needs any more. url, if set, replaces the target's stream URL. If confirm is not
// nil, Delete first calls it with the size of the topic; if it returns false, nothing is deleted and the result's
// Deleted is false.
func Delete(ctx context.Context, p *connect.Target, url, name string, confirm func(rows int64, partitions int) (bool, error)) (*DeletedTopic, error) {
	stream, disconnect, err := p.OpenStreamForWriting(ctx, url)
	if err != nil {
		return nil, err
	}
	defer disconnect()
	t, err := stream.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	info, err := t.Info(ctx)
	t.Close()
	if err != nil {
		return nil, err
	}
	gone := DeletedTopic{Topic: name, Rows: info.Next.Rows() - info.First.Rows()}
	if gone.Jobs, err = jobsTrainedOnTopic(ctx, p, name); err != nil {
		return nil, err
	}
	if confirm != nil {
		if ok, err := confirm(gone.Rows, info.Partitions); err != nil || !ok {
			return &gone, err
		}
	}
	if err := p.DeleteTopic(ctx, stream, info); err != nil {
		return nil, err
	}
	gone.Deleted = true
	return &gone, nil
}

// jobsTrainedOnTopic returns the jobs that were trained on a topic. It returns an error if a job still reads the topic, or its last rows are
// still being judged.
func jobsTrainedOnTopic(ctx context.Context, p *connect.Target, topic string) (names []string, err error) {
	c, err := p.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	list, err := connect.CallWithRetry(ctx, c, c.Jobs.List)
	if err != nil {
		return nil, err
	}
	for _, j := range list {
		over := tidemill.JobOver(j.State)
		reads := j.Topic == topic
		reads = reads || j.Pipe != nil && (j.Pipe.Labels == topic || slices.ContainsFunc(j.Pipe.Joins, func(s jobs.JoinStatus) bool { return s.Topic == topic }))
		if p := j.Pipe; p != nil && p.Into == topic && !over {
			return nil, fmt.Errorf("pipe %s is %s and fills topic %s; cancel it first (tidemill job %s cancel): %w", j.Job, j.State, topic, j.Job, tidemill.ErrConflict)
		}
		for _, o := range j.Origins {
			reads = reads || o.Topic == topic
		}
		switch {
		case !reads:
		case !over:
			return nil, fmt.Errorf("job %s is %s and reads topic %s; cancel it first (tidemill job %s cancel): %w", j.Job, j.State, topic, j.Job, tidemill.ErrConflict)
		case j.Judging:
			return nil, fmt.Errorf("the last version of job %s is still being evaluated on rows of topic %s; try again in a moment: %w", j.Job, topic, tidemill.ErrConflict)
		case j.Pipe == nil:
			names = append(names, j.Job)
		}
	}
	return names, nil
}
