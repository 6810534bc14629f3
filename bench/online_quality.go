package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/demo"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

const (
	// streamFirst is the number of rows that are learned before any is predicted.
	streamFirst = 2000
	// streamModel names the topic, the job and the model.
	streamModel = "quality"
	// The client waits up to updateWait for a trained chunk to reach the served model. If the previous chunk never
	// arrived there, the gate is holding the updates back, and the client waits only heldBackWait.
	updateWait, heldBackWait = 5 * time.Second, 300 * time.Millisecond
)

// QualityStream is the result of the "stream" comparison, in which each chunk of rows is predicted and then learned.
// Its losses are means over the rows that were predicted.
type QualityStream struct {
	Rows  int `json:"rows"`  // number of rows predicted
	Chunk int `json:"chunk"` // number of rows predicted at a time, before their labels are appended
	// Loss is the loss of the predictions served by an endless job with its gate on; nil if the job failed.
	Loss *float64 `json:"loss"`
	// Stale is the share of the rows that were predicted by the constant baseline, or by a model that lacked earlier
	// chunks.
	Stale float64 `json:"stale"`
	// Peers has the losses of "constant", "last label", "LightGBM", "River linear", "River tree" and "River forest".
	Peers map[string]float64 `json:"peers"`
}

// compareWithStreamingJob compares other learners with a continuously running job, on a table whose rows arrive in chunks.
func (t *qualityTrial) compareWithStreamingJob(ctx context.Context, r *QualityResult) error {
	all, err := t.labelledRows(ctx, t.cfg.StreamRows)
	if err != nil {
		return err
	}
	defer all.Release()
	n := int(all.NumRows())
	if n <= streamFirst {
		r.recordSkippedPeers(map[string]string{"stream": fmt.Sprintf("the protocol needs more than %d rows with a label", streamFirst)})
		return nil
	}
	var reply peerLosses
	err = t.runPeers(ctx, streamPeers, &reply, "--ids", t.idColumns(), "--first", fmt.Sprint(streamFirst), "--chunk", fmt.Sprint(t.cfg.Chunk), "--rows", fmt.Sprint(n))
	r.Stream = &QualityStream{Rows: n - streamFirst, Chunk: t.cfg.Chunk, Peers: reply.Losses}
	r.recordSkippedPeers(reply.Missing)
	return errors.Join(err, t.withStreamingJobNode(ctx, all, func(j *streamingJobNode) error { return j.predictThenAppend(ctx, all, &t.label, r.Stream) }))
}

// labelledRows returns the first rows that have a label, at most limit of them. The caller releases them.
func (t *qualityTrial) labelledRows(ctx context.Context, limit int) (arrow.RecordBatch, error) {
	var parts []arrow.RecordBatch
	defer func() {
		for _, p := range parts {
			p.Release()
		}
	}()
	err := t.table.Set().Scan(ctx, func(rec arrow.RecordBatch) error {
		var keep []int
		for i, y := range tableload.Numbers(&t.label, rec) {
			if !math.IsNaN(y) && len(keep) < limit {
				keep = append(keep, i)
			}
		}
		limit -= len(keep)
		if len(keep) == 0 {
			return nil
		}
		part, err := rows.TakeByIndex(rec, keep, nil)
		if err == nil {
			parts = append(parts, part)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return rows.Concat(parts, nil)
}

// streamingJobNode is a node with an endless job, and its client.
type streamingJobNode struct {
	binary, dir string
	label       string // name of the label column
	feed        *produce.IncrementalAppender
	client      *oipclient.Client
	cuts        map[int64]int64 // number of rows that each stored version was trained on, by version
}

// withStreamingJobNode starts a node, appends the first rows, submits a job without features, and calls f.
func (t *qualityTrial) withStreamingJobNode(ctx context.Context, all arrow.RecordBatch, f func(*streamingJobNode) error) error {
	dir, err := os.MkdirTemp(t.cfg.Dir, "stream")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	j := &streamingJobNode{binary: t.cfg.Binary, dir: filepath.Join(dir, "node"), label: t.label.Column, cuts: map[int64]int64{}}
	n, err := launch.StartChild(launch.Command{Program: j.binary, DataDir: j.dir})
	if err != nil {
		return err
	}
	defer n.Kill()
	if err := n.Ready(ctx); err != nil {
		return err
	}
	info := n.Info()
	conn, err := rpc.Dial(info.GRPC, rpc.ClientConfig{Protocols: node.SupportedProtocolVersions()})
	if err != nil {
		return err
	}
	defer conn.Close()
	j.client = oipclient.New(conn)
	nc, err := broker.Dial(ctx, info.Stream, broker.DialConfig{Name: "bench"})
	if err != nil {
		return err
	}
	defer nc.Close()
	stream, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return err
	}
	defer stream.Close()
	if j.feed, err = produce.NewIncrementalAppender(stream, produce.Config{Topic: streamModel, Partitions: 1}, "", ""); err != nil {
		return err
	}
	defer j.feed.Close()
	if err := j.feed.Begin(ctx, all.Schema()); err != nil {
		return err
	}
	first := all.NewSlice(0, streamFirst)
	defer first.Release()
	if err := j.feed.Put(ctx, first); err != nil {
		return err
	}
	job, err := streamingJobSpecJSON(t.label, t.cfg.Chunk)
	if err != nil {
		return err
	}
	if err := n.Submit(ctx, job); err != nil {
		return err
	}
	return f(j)
}

// streamingJobSpecJSON returns the job as JSON, which is valid YAML. It states the task and the classes, because the peers are
// given them too.
func streamingJobSpecJSON(label tidemill.LabelSpec, chunk int) ([]byte, error) {
	delay := "0"
	if chunk > 1 {
		delay = fmt.Sprintf("%d rows", chunk-1)
	}
	type labelSpec struct {
		Column   string   `json:"column"`
		Type     string   `json:"type"`
		Positive []string `json:"positive,omitempty"`
		Negative []string `json:"negative,omitempty"`
		Classes  []string `json:"classes,omitempty"`
		Offset   float64  `json:"offset,omitempty"`
		Delay    string   `json:"delay"`
	}
	return json.Marshal(map[string]any{
		"model":  streamModel,
		"stream": map[string]string{"topic": streamModel},
		"label":  labelSpec{label.Column, label.Type, label.Positive, label.Negative, label.Classes, label.Offset, delay},
	})
}

// predictThenAppend predicts each chunk and then appends it. While no model serves, the prediction is the constant baseline of the
// earlier rows.
func (j *streamingJobNode) predictThenAppend(ctx context.Context, all arrow.RecordBatch, label *tidemill.LabelSpec, out *QualityStream) error {
	labels := tableload.Numbers(label, all)
	sum, stale, heldBack := 0.0, 0, false
	for start := streamFirst; start < len(labels); start += out.Chunk {
		end := min(start+out.Chunk, len(labels))
		chunk := all.NewSlice(int64(start), int64(end))
		answer, fresh, err := j.predictOnceTrained(ctx, int64(start), chunk, heldBack)
		if err == nil {
			err = j.feed.Put(ctx, chunk)
		}
		chunk.Release()
		if err != nil {
			return fmt.Errorf("at row %d: %w", start, err)
		}
		if heldBack = !fresh; heldBack {
			stale += end - start
		}
		if answer == nil {
			answer = slices.Repeat(predict.NewConstantBaseline(label, labels[:start]).UnsmoothedMeans(), end-start)
		}
		outputs := max(1, len(label.Classes))
		if len(answer) != outputs*(end-start) {
			return fmt.Errorf("%d predictions for %d rows: %w", len(answer), end-start, tidemill.ErrCorrupt)
		}
		for i, y := range labels[start:end] {
			sum += demo.Loss(label.Type, y, answer[i*outputs:(i+1)*outputs])
		}
	}
	loss := sum / float64(out.Rows)
	out.Loss, out.Stale = &loss, float64(stale)/float64(out.Rows)
	return nil
}

// predictOnceTrained returns the predictions for a chunk once the job has trained the rows before it. The result fresh
// reports whether the model that answered had learned all those earlier rows.
func (j *streamingJobNode) predictOnceTrained(ctx context.Context, before int64, chunk arrow.RecordBatch, heldBack bool) (answer []float64, fresh bool, err error) {
	poll := func(limit time.Duration) error {
		for begun := time.Now(); ; {
			var learned int64
			answer, learned, err = j.predict(ctx, chunk)
			if fresh = learned >= before; fresh || time.Since(begun) > limit {
				return err
			}
			if !retry.Sleep(ctx, 50*time.Millisecond) {
				return ctx.Err()
			}
		}
	}
	wait := heldBackWait
	if !heldBack {
		wait = updateWait
		if poll(time.Second) == nil && fresh { // usually the model is already fresh, so the wait command can be skipped
			return answer, true, nil
		}
	}
	if _, err := process.Run(ctx, j.binary, "job", streamModel, "wait", "--examples", fmt.Sprint(before), "--timeout", "10m", "--data-dir", j.dir); err != nil {
		return nil, false, err
	}
	if poll(wait) != nil { // a replica refuses requests for a moment while it loads a model
		err = poll(updateWait)
	}
	return answer, fresh, err
}

// predict returns the served model's predictions and the number of rows that it was trained on. The predictions are nil
// if no model serves.
func (j *streamingJobNode) predict(ctx context.Context, chunk arrow.RecordBatch) (values []float64, learned int64, err error) {
	var answer oipclient.PredictionResponse
	in, err := j.client.Describe(ctx, streamModel, "")
	if err == nil {
		var columns []string
		for _, c := range slices.Concat(in.Wants, in.Fills) {
			if c.Name != j.label && chunk.Schema().HasField(c.Name) {
				columns = append(columns, c.Name)
			}
		}
		answer, err = j.client.Predict(ctx, streamModel, "", columns, chunk)
	}
	if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrNotReady) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	if values = answer.Wide; values == nil {
		values = addLabelOffsetToPredictions(answer.Predictions, 0)
	}
	if answer.Cut != "" {
		learned, err = strconv.ParseInt(answer.Cut, 10, 64)
		return values, learned, err
	}
	if _, known := j.cuts[answer.Version]; !known && answer.Version > 0 {
		_, versions, err := versionServingPeriods(ctx, j.binary, j.dir, streamModel)
		if err != nil {
			return nil, 0, err
		}
		for _, v := range versions {
			j.cuts[v.version] = v.cut
		}
	}
	return values, j.cuts[answer.Version], nil
}
