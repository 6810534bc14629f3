package line

import (
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// A version that an operator chooses is scored on at most chosenRows rows. The order waits for that, so the time is limited too. A
// running job has little, because its rollback may be urgent, and further rows will come.
const (
	chosenRows         = 20_000
	chosenWithin       = 5 * time.Second
	chosenOfLiveWithin = 250 * time.Millisecond
)

// scoreChosenVersion scores a version on the newest rows that followed its cut by at least the label delay. It returns what it has
// scored when the time is up or the rows cannot be read.
func (p *Driver) scoreChosenVersion(ctx context.Context, version int64, cut tidemill.Cut) (scored []gate.Delayed) {
	s := p.models.Scorer(version)
	if s == nil || !p.rows.IsTopicUsable() || len(cut) != p.rows.Parts {
		return nil
	}
	within := chosenWithin
	if p.cfg.Running != "" {
		within = chosenOfLiveWithin
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	delay := p.cfg.Gate.Delay
	end := p.rows.PadCutToPartitionCount(p.line.Counted()).Max(p.rows.PadCutToPartitionCount(p.line.Newest().Cut)).Max(cut)
	ranges := make([]tidemill.Range, len(cut))
	for i, first := range follow.MoveOffsetsBack(cut, end, chosenRows) {
		ranges[i] = tidemill.Range{First: min(end[i], max(first, cut[i]+delay.Rows/int64(len(cut)))), Next: end[i]}
	}
	err := p.rows.Scan(ctx, ranges, func(b tidemill.Batch) error {
		b = p.rows.KeepUsableRows(b)
		defer b.Rows.Release()
		if trained := s.Model().Version().Watermark; delay.Time > 0 && trained > 0 {
			times := p.rows.EventTimesOfBatch(b)
			b = rows.FilterBatch(b, func(i int) bool { return i >= len(times) || times[i] >= trained+delay.Time.Milliseconds() })
			defer b.Rows.Release()
		}
		if b.Rows.NumRows() == 0 {
			return ctx.Err()
		}
		e := gate.Delayed{By: version, Live: true}
		if err := p.fillVersionLosses(s, b, &e); err != nil {
			return err
		}
		scored = append(scored, e)
		return ctx.Err()
	})
	if err != nil && ctx.Err() == nil {
		p.cfg.Logger.Warn("the chosen version cannot be scored on earlier rows", "version", version, "err", err)
	}
	return scored
}
