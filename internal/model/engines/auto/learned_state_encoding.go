package auto

import "github.com/tidemill/tidemill"

// # Formats
//
// A model with architecture: {kind: auto} has learned state in addition to its tables and tensors. It takes the place of the transform
// state of other models, and has three forms: whole in snapshots and versions, public in the replies to pulls, and delta in the tags of
// pushes. The blobs and RPCs that carry it have their own checksums.
//
// All values are little-endian: f64, f32, and u64 for counts and flags. No bytes may follow the listed fields. The job determines the
// numbers of columns, inputs and classes. K is the number of classes (1 unless the label is multiclass), D the number of inputs, and N the
// number of numeric columns. A mix is an ensemble of the base learners, which are called parts.
//
// The format numbers depend on the job:
//
//   - Models without trees, which commits 003b3d8 and fa0ba31 trained, have formats 1 and 2.
//   - Jobs with trees have formats 3 and 4 instead, which add the fields of the trees.
//   - Jobs with a label.delay have formats 6 and 7, which add the fields of the embargo to 3 and 4.
//   - Jobs write formats 8, 9 and 10 instead of 3, 6 and 5, which add the fields of renewal. They also read the formats that lack these
//     fields. Once a column or a pair has restarted, they write formats 11 and 12 instead of 8 and 9.
//
// Further states may precede the public or whole state, in this order:
//
//  1. Format 17, near steps, in a regression with series.
//  2. Format 14, noise and scales, in a regression.
//  3. Format 13, errors and series, in a regression.
//  4. The u64 19, if the job reviews its parts.
//  5. The u64 16, if the job has second label averages as its last inputs.
//
// The state of an earlier release may lack any of them, as the spec's former says. A warm start adds them with their initial values. Only
// 19 needs no entry there: a job begins its reviews by itself.
//
// # Stored form: whole
//
// The whole state consists of the public part, followed by:
//
//	field            type                                        meaning
//	total            f64                                         total weight of all rows
//	number, N times  u64, f64, u64, 1024 f32                     number of values seen; sum of squared deviations; when the edges are
//	                                                             next reviewed; the most recent values
//	class, K times   3 f64                                       weight of the labels, their sum, and the sum of their squared deviations
//	                 D + D(D+1)/2 f64, 30 + 465 f64, 4 + 10 f64  solvers for the inputs, the pairs and the served mix: weights, and upper
//	                                                             triangle of the covariance
//	gains            columns f64                                 loss that each column has saved since pairs were chosen
//	next, skipped    u64 each                                    row at which pairs are chosen again, 0 for never; number of batches that
//	                                                             were computed with outdated pairs

func (l *learnedState) encodeOrDecode(c *codec) {
	l.stateForSteppers.encodeOrDecode(c, 0)
	c.float(&l.total)
	for j := range l.columns {
		col := &l.columns[j]
		c.int64(&col.count)
		c.float(&col.m2)
		c.int64(&col.next)
		c.floats32(col.ring)
	}
	for k := range l.classes {
		s := &l.classes[k]
		for _, f := range []*float64{&s.weight, &s.sum, &s.m2} {
			c.float(f)
		}
		s.slow.encodeOrDecode(c)
		s.pairs.encodeOrDecode(c)
		s.served.encodeOrDecode(c)
		if l.plan.parts > boosted {
			c.float(&s.lean)
		}
	}
	c.floats(l.gains)
	c.int64(&l.next)
	c.int64(&l.skipped)
	if l.plan.hasLabelDelay() {
		l.epochs.encodeOrDecode(c)
	}
	if c.aged {
		c.int64(&l.born)
	}
	if l.sleep.begun {
		l.review.encodeOrDecode(l.plan, c)
	}
}

// Every encoded state and delta begins with one of these format numbers. Their names show what they add. "Grown"
// formats are for jobs with trees, and "Dated" formats for jobs with a label delay. A job with trees writes the "Aged"
// formats, which hold its age (job_age_reset.go), and also reads the others. Once it has reset the statistics of a column
// or a column pair (column_reset.go), it writes the "Restarted" formats.
const (
	formatState       = 1
	formatDelta       = 2
	formatGrownState  = 3
	formatGrownDelta  = 4
	formatGrownRecent = 5
	formatDatedState  = 6
	formatDatedDelta  = 7

	formatAgedState      = 8
	formatAgedDatedState = 9
	formatAgedRecent     = 10

	formatRestartedState      = 11
	formatRestartedDatedState = 12

	formatErrors = 13 // begins the histograms of a regression's errors, which a state of another format follows

	formatNoise       = 14 // begins the noise of groups and the state of scaled series, which format 13 follows
	formatScaledDelta = 15 // begins the part of a delta for scaled series

	formatSecondAverages = 16 // precedes the format number of a state whose slow learner has second averages

	formatNearSteps = 17 // begins the corrections for near steps and the shares of zeros, which format 14 follows
	formatNearDelta = 18 // takes the place of format 15 in a job that has them

	formatSleep = 19 // precedes the other format numbers of a state or delta whose job reviews its parts (sleeping_parts.go)
)

// formatNumberWithJobAge returns the variant of a format number that also stores the job's age (job_age_reset.go), or the same number if there is
// no such variant.
func formatNumberWithJobAge(format uint64) uint64 {
	switch format {
	case formatGrownState:
		return formatAgedState
	case formatDatedState:
		return formatAgedDatedState
	case formatGrownRecent:
		return formatAgedRecent
	}
	return format
}

// formatNumberWithResets returns the variant of an "Aged" format number that also stores when columns were reset (column_reset.go), or
// the same number if there is no such variant.
func formatNumberWithResets(format uint64) uint64 {
	switch format {
	case formatAgedState:
		return formatRestartedState
	case formatAgedDatedState:
		return formatRestartedDatedState
	}
	return format
}

// encodeOrDecodeFormat reads or writes the format number, and records in c which optional fields follow.
func (p *paramLayout) encodeOrDecodeFormat(c *codec, format uint64) {
	c.reviewed = c.beginsOptionalPart(formatSleep, c.reviewed)
	if format == formatState && p.seconds > 0 {
		prefix := uint64(formatSecondAverages)
		c.word(&prefix)
		if c.err == nil && prefix != formatSecondAverages {
			c.err = corruptError("the state has an unexpected format")
		}
	}
	switch {
	case format > formatDelta:
	case p.hasLabelDelay():
		format += formatDatedState - formatState
	case p.parts > boosted:
		format += formatGrownState - formatState
	}
	newest := formatNumberWithJobAge(format)
	is := newest
	if c.restarted {
		is = formatNumberWithResets(newest)
	}
	c.word(&is)
	c.aged, c.restarted = is != format, is != format && is != newest
	if c.err == nil && c.restarted && is != formatNumberWithResets(newest) {
		c.err = corruptError("the state has an unexpected format")
	}
}

// AppendBinary implements engine.Learned.
func (l *learnedState) AppendBinary(dst []byte) ([]byte, error) {
	c := codec{data: dst, writing: true, restarted: l.restarts != nil, reviewed: l.sleep.begun}
	l.encodeOrDecodeErrorHistograms(&c)
	l.plan.encodeOrDecodeFormat(&c, formatState)
	l.encodeOrDecode(&c)
	return c.data, c.err
}

// AppendPublic implements engine.Learned.
func (l *learnedState) AppendPublic(dst []byte) ([]byte, error) { return l.AppendPublicSince(dst, 0) }

// Frozen implements engine.PartlyFrozenState. It returns the fingerprint of the trees.
func (l *learnedState) Frozen() uint64 { return l.grown.number }

// AppendPublicSince implements engine.PartlyFrozenState.
func (l *learnedState) AppendPublicSince(dst []byte, known uint64) ([]byte, error) {
	c := codec{data: dst, writing: true, restarted: l.restarts != nil, reviewed: l.sleep.begun}
	l.encodeOrDecodeErrorHistograms(&c)
	l.plan.encodeOrDecodeFormat(&c, formatState)
	l.stateForSteppers.encodeOrDecode(&c, known)
	return c.data, c.err
}

// AppendRecent implements engine.StateWithTrainingData.
func (l *learnedState) AppendRecent(dst []byte) ([]byte, error) {
	if l.plan.parts == boosted {
		return dst, nil
	}
	c := codec{data: dst, writing: true}
	l.plan.encodeOrDecodeFormat(&c, formatGrownRecent)
	l.schedule.encodeOrDecode(&c)
	return c.data, c.err
}

// LoadRecent implements engine.StateWithTrainingData.
func (l *learnedState) LoadRecent(data []byte) error {
	if l.plan.parts == boosted && len(data) == 0 {
		return nil
	}
	s := newTreeSchedule(l.plan)
	c := codec{data: data}
	l.plan.encodeOrDecodeFormat(&c, formatGrownRecent)
	s.encodeOrDecode(&c)
	if err := c.finishDecoding(); err != nil {
		return err
	}
	l.schedule = s
	return nil
}

// decodeLearnedState decodes a state for plan p. It also converts the state of a job without trees, and that of a job that
// differs in whether it has a label delay or second averages.
func decodeLearnedState(p *paramLayout, data []byte) (*learnedState, error) {
	c, first := codec{data: data}, newStateForSteppers(p)
	first.encodeOrDecodeErrorHistograms(&c)
	if c.err != nil {
		return nil, c.err
	}
	l, err := decodeLearners(p, c.data)
	if err != nil {
		return nil, err
	}
	l.errors, l.blend = first.errors, first.blend
	l.noise, l.baselineErrors, l.newSeries = first.noise, first.baselineErrors, first.newSeries
	l.near = first.near
	return l, nil
}

// decodeLearners decodes the part of a state that follows the histograms of errors.
func decodeLearners(p *paramLayout, data []byte) (*learnedState, error) {
	var format uint64
	peek, seconds := codec{data: data}, 0
	peek.beginsOptionalPart(formatSleep, false)
	peek.word(&format)
	if format == formatSecondAverages {
		seconds = p.groups
		peek.word(&format)
	}
	if seconds != p.seconds {
		l, err := decodeLearners(p.withSecondAverages(seconds), data)
		if err == nil {
			l.addOrRemoveSecondAverages(p)
		}
		return l, err
	}
	newest := formatNumberWithResets(formatNumberWithJobAge(format))
	undated, dated := format == formatState || newest == formatRestartedState, newest == formatRestartedDatedState
	if p.hasLabelDelay() && undated || !p.hasLabelDelay() && p.parts > boosted && dated {
		was := *p
		was.delay = tidemill.Delay{Forever: !p.hasLabelDelay()}
		l, err := decodeLearners(&was, data)
		if err == nil {
			l.addOrRemoveLabelDelay(p)
		}
		return l, err
	}
	if was := p.withoutTrees(); was != nil && format == formatState {
		l, err := decodeLearners(was, data)
		if err == nil {
			l.enableTrees(p)
		}
		return l, err
	}
	l := newLearnedState(p)
	c := codec{data: data}
	l.plan.encodeOrDecodeFormat(&c, formatState)
	l.encodeOrDecode(&c)
	if err := c.finishDecoding(); err != nil {
		return nil, err
	}
	for k := range l.classes { // make each class's public weights alias those of its solvers again
		l.updateClassWeights(k)
	}
	l.postponeTrees()
	return l, nil
}
