package bench

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node/inline"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/tasks/recommend/mixture"
)

// TopItems measures how well a recommender's top ten items predict the next event.
type TopItems struct {
	HitRate float64 `json:"hit_rate"`
	NDCG    float64 `json:"ndcg"`
	Variant string  `json:"variant,omitempty"` // a peer's best settings
}

// RecommendResult holds the results of all recommenders on one log.
type RecommendResult struct {
	Set    string `json:"set"`
	Events int64  `json:"events"` // number of measured events
	TopItems
	Peers map[string]TopItems `json:"peers"`
}

// recommendEvery is the number of events for each that is measured.
const recommendEvery = 3

// Recommendations compares a job that recommends with the peers of peers/recommend.py, on the last 30 % of each log in cfg.Data.
// The job runs in this process, and predicts each round before it trains on it. Of cfg, it uses Data, Dir, Venv, Python, Sets
// and Say.
func Recommendations(ctx context.Context, cfg QualityConfig) ([]RecommendResult, error) {
	if cfg.Data == "" {
		return nil, tidemill.Invalid("the protocol recommend needs logs", "name a folder with --data that has ml-100k-events.csv, or csv files with the columns ts, user and item")
	}
	var sets []struct {
		RecommendResult
		File  string
		First int64
	}
	if err := cfg.runPeers(ctx, "recommend", cfg.Venv, "recommend", &sets, "--data", cfg.Data, "--every", strconv.Itoa(recommendEvery)); err != nil {
		return nil, err
	}
	var out []RecommendResult
	for _, s := range sets {
		log, err := readEventLog(s.File)
		if err == nil {
			s.TopItems, err = measureTopItems(ctx, log, s.First)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.Set, err)
		}
		out = append(out, s.RecommendResult)
	}
	return out, nil
}

var eventSchema = arrow.NewSchema([]arrow.Field{
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "user", Type: arrow.BinaryTypes.String}, {Name: "item", Type: arrow.BinaryTypes.String},
}, nil)

// eventJob is the job that submit makes of a log with short names, except for its max_bytes.
const eventJob = `
model: log
stream: {topic: log}
recommend: {column: item, by: [user], type: text}
time: {column: ts}
columns: [{name: history, recent: item, by: [user], n: 256, within: 365d, max_bytes: 128}]
`

// readEventLog reads a log that the peers' script has written.
func readEventLog(path string) (arrow.RecordBatch, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	lines, err := csv.NewReader(f).ReadAll()
	if err != nil {
		return nil, err
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, eventSchema)
	defer b.Release()
	for _, line := range lines[1:] {
		at, err := time.Parse("2006-01-02 15:04:05Z07:00", line[0])
		if err != nil {
			return nil, err
		}
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(at.UnixMilli()))
		b.Field(1).(*array.StringBuilder).Append(line[1])
		b.Field(2).(*array.StringBuilder).Append(line[2])
	}
	return b.NewRecordBatch(), nil
}

// measureTopItems trains on a log, and measures the events from row first on.
func measureTopItems(ctx context.Context, log arrow.RecordBatch, first int64) (TopItems, error) {
	doc, err := spec.Parse([]byte(eventJob), "the job")
	if err != nil {
		return TopItems{}, err
	}
	windows, err := windowed.Compile(doc.Spec, eventSchema, nil)
	if err != nil {
		return TopItems{}, err
	}
	l, err := inline.New(ctx, doc.Spec, windows.Schema(), nil)
	if err != nil {
		return TopItems{}, err
	}
	var sum TopItems
	pages, measured := windows.Pages(), 0.0
	for at := int64(0); at < log.NumRows(); {
		size, _ := order.RoundSizeAt(doc.Spec, at)
		rows, err := windows.Batch(pages, log.NewSlice(at, min(at+size, log.NumRows())))
		if err != nil {
			return TopItems{}, err
		}
		for i := max(0, first-at); i < rows.NumRows(); i++ {
			if (at+i-first)%recommendEvery != 0 {
				continue
			}
			place, err := placeOfOwnItem(l, rows.NewSlice(i, i+1))
			if err != nil {
				return TopItems{}, err
			}
			measured++
			if place >= 0 {
				sum.HitRate++
				sum.NDCG += 1 / math.Log2(float64(place+2))
			}
		}
		l.Worker.Add(rows)
		if _, err := l.Worker.Train(ctx, rows.NumRows(), false); err != nil {
			return TopItems{}, err
		}
		if at += rows.NumRows(); at+size > first {
			if err := l.Live.Refresh(); err != nil {
				return TopItems{}, err
			}
		}
	}
	return TopItems{HitRate: sum.HitRate / measured, NDCG: sum.NDCG / measured}, nil
}

// placeOfOwnItem returns the position of one row's item among the items that are recommended for it, or -1.
func placeOfOwnItem(l *inline.Learner, row arrow.RecordBatch) (int, error) {
	predictions, err := l.Live.Predict(nil, row)
	if err != nil {
		return 0, err
	}
	top, err := l.Live.Model().Output(&l.Live.Scorer, task.ItemsOutput, row, predictions)
	if err != nil {
		return 0, err
	}
	defer top.Release()
	var own, items mixture.Items
	if err := errors.Join(own.Read(row.Column(2)), items.Read(top)); err != nil {
		return 0, err
	}
	for k, end, _ := items.Span(0); k < end; k++ {
		if items.ID(k) == own.ID(0) {
			return k, nil
		}
	}
	return -1, nil
}
