package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// fleetJob is a job in which a fleet makes one pass over a topic of clicks.
type fleetJob struct {
	fleet  *fleet
	rows   int64 // number of rows in the topic
	leader *control.Client
	close  func()    // closes the connection to the leader
	begin  time.Time // when the job was submitted
}

// startNodesAndFillTopic starts the fleet's processes and fills the topic. The caller closes the job.
func (f *fleet) startNodesAndFillTopic(ctx context.Context, seed uint64, rows int64, partitions int) (*fleetJob, error) {
	if _, _, up := f.nodes[0].process(); !up {
		if err := f.launchAndAwaitReady(ctx, f.nodes[0]); err != nil {
			return nil, err
		}
	}
	if err := f.startAll(ctx); err != nil {
		return nil, err
	}
	if err := f.fillTopicWithClicks(ctx, seed, rows, partitions); err != nil {
		return nil, err
	}
	return f.connectToLeader(rows)
}

// connectToLeader returns the job of a running fleet whose topic has the given number of rows. The caller closes the job.
func (f *fleet) connectToLeader(rows int64) (*fleetJob, error) {
	conn, err := rpc.Dial(f.addressForCommands(), rpc.ClientConfig{Protocols: node.SupportedProtocolVersions(), WaitForReady: true})
	if err != nil {
		return nil, err
	}
	return &fleetJob{fleet: f, rows: rows, leader: control.NewClient(conn, ""), close: func() { _ = conn.Close() }}, nil
}

// openTopic opens the fleet's topic, and creates it if necessary. The caller must call the returned function to close
// it.
func (f *fleet) openTopic(ctx context.Context, schema *arrow.Schema, partitions int) (source.Topic, func(), error) {
	nc, err := broker.Dial(ctx, f.streamURL(), broker.DialConfig{Name: "bench"})
	if err != nil {
		return nil, nil, err
	}
	stream, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		nc.Close()
		return nil, nil, err
	}
	disconnect := func() {
		_ = stream.Close() // every append was acknowledged, so a close error loses no rows
		nc.Close()
	}
	topic, err := stream.Create(ctx, topicName, partitions, schema)
	if err != nil {
		disconnect()
		return nil, nil, err
	}
	return topic, func() {
		_ = topic.Close()
		disconnect()
	}, nil
}

// fillTopicWithClicks fills the topic with clicks, in the same layout as Train.
func (f *fleet) fillTopicWithClicks(ctx context.Context, seed uint64, rows int64, partitions int) error {
	clicks := &workload.Clicks{Seed: seed}
	topic, closeTopic, err := f.openTopic(ctx, clicks.Schema(), partitions)
	if err != nil {
		return err
	}
	defer closeTopic()
	chunk := rowsPerAppend(rows, partitions)
	for k, first := 0, int64(0); first < rows; k, first = k+1, first+chunk {
		rec := clicks.Batch(first, int(min(chunk, rows-first)))
		_, err := topic.Append(ctx, k%partitions, rec, fmt.Sprintf("bench/%d", k+1))
		rec.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// submit starts a job made by ClicksJob. The job ends at the topic's last row.
func (j *fleetJob) submit(ctx context.Context, yaml []byte) error {
	j.begin = time.Now()
	_, err := j.leader.Submit(ctx, &jobs.Submission{YAML: yaml, File: "job.yaml", UntilEnd: true})
	return err
}

// status requests the job's status from the leader. It returns an error if the job has failed or is paused.
func (j *fleetJob) status(ctx context.Context) (jobs.Status, error) {
	return j.statusOf(ctx, topicName)
}

// statusOf is like status, for a job of any name.
func (j *fleetJob) statusOf(ctx context.Context, job string) (st jobs.Status, err error) {
	if st, err = j.leader.Get(ctx, job); err != nil {
		return st, err
	}
	if st.State == tidemill.JobFailed || st.State == tidemill.JobPaused || st.State == tidemill.JobFinished && st.Examples != j.rows {
		return st, fmt.Errorf("the job is %s (%s) with %d rows of %d: %w", st.State, st.Reason, st.Examples, j.rows, tidemill.ErrUnavailable)
	}
	return st, nil
}

// awaitEnd waits until the job has finished. It returns the status and the seconds since the submission.
func (j *fleetJob) awaitEnd(ctx context.Context) (st jobs.Status, seconds float64, err error) {
	for st.State != tidemill.JobFinished {
		// Polling slows the job down, so poll rarely at first and often near the end.
		left := time.Duration(float64(time.Since(j.begin)) * float64(j.rows-st.Examples) / float64(max(1, st.Examples)) / 2)
		if !retry.Sleep(ctx, min(max(left, 10*time.Millisecond), time.Second)) {
			return st, 0, wrapContextError(ctx, "the job did not end")
		}
		// Take the time before the request: the leader reads the state first, and the rest of its reply is slower once
		// the job has ended.
		seconds = time.Since(j.begin).Seconds()
		if st, err = j.status(ctx); err != nil {
			return st, 0, err
		}
	}
	return st, seconds, nil
}

// trainedRows returns the rows that the workers have trained. It reads their metrics, which causes no traffic between the nodes.
func (j *fleetJob) trainedRows(ctx context.Context) (rows int64, err error) {
	for _, s := range j.fleet.nodesWithRole(node.RoleWorker) {
		_, info, _ := s.process()
		m, err := process.Scrape(ctx, "http://"+info.HTTP+"/metrics")
		if err != nil {
			return 0, fmt.Errorf("%s: %w", s.name, err)
		}
		rows += int64(m.Sum("tidemill_worker_rows_total"))
	}
	return rows, nil
}
