package produce

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Run appends cfg's input to its topic, and returns when every row is durable or at the first error. The Result is
// valid in either case. Each append goes to one partition, and each partition keeps the order of the input.
//
// If the topic does not exist, Run creates it with the input's schema. Otherwise it adds the columns that the topic
// lacks. A column of a conflicting type is an error that names the column. If a text format leaves a column's type
// ambiguous, the topic's type is used.
func Run(ctx context.Context, stream source.Stream, cfg Config) (Result, error) {
	res := Result{Topic: cfg.Topic}
	if err := cfg.validate(); err != nil {
		return res, err
	}
	if cfg.Stdin != nil {
		cfg.Table = folder.OfFiles("standard input")
	}
	r, err := startRun(ctx, stream, cfg, &res)
	if err != nil {
		return res, err
	}
	for i := range cfg.Table.Parts {
		if err := r.appendInput(ctx, &cfg.Table.Parts[i], cfg.ReadOptions()); err != nil {
			return res, err
		}
	}
	return res, nil
}

// startRun returns the runner of a valid cfg, with the topic open if it exists.
func startRun(ctx context.Context, stream source.Stream, cfg Config, res *Result) (*runner, error) {
	r := &runner{cfg: cfg, stream: stream, res: res, began: time.Now(), knownRows: cfg.There, prefixes: map[string]bool{}, equalParts: map[string]int{}}
	err := r.openTopicIfExists(ctx)
	r.wasEmpty = r.info.Next.Rows() == 0
	return r, err
}

// runner holds the state of one Run.
type runner struct {
	cfg    Config
	stream source.Stream
	topic  source.Topic
	info   source.Info
	res    *Result
	began  time.Time
	events bool // true if the input has no identity, so that its rows are appended without keys
	// recent is true if the topic is from source.RequestOpener, so that info has no offsets and may be out of date.
	recent bool
	// checkMark returns an error if a mark that another run has stored is not from the same input. It may be nil.
	checkMark func(progressMark) error

	wasEmpty   bool            // true if the topic had no rows when the run began
	prefixes   map[string]bool // the key prefixes of the inputs so far
	equalParts map[string]int  // the number of parts so far that have each content and partition

	group  chunkGroup
	fitter *rows.SchemaConverter // converts rows for a segment; nil before the first

	mu sync.Mutex // guards res, from, at and seen while partitions are appended to in parallel

	in        *input
	knownRows int64          // number of rows of this and later files that the topic already holds, according to Config.There
	sums      bool           // true if the append keys contain checksums
	seen      int64          // number of rows read from the current input
	from      []progressMark // for each partition, how much of the input it held when the run began
	at        []progressMark // for each partition, how much of the input it is known to hold now, from its last append key
}

// inferenceWait is how long the first rows of a pipe wait for more rows, which improve type inference.
const inferenceWait = 300 * time.Millisecond

// appendInput appends a part of the table to the topic, and reads it with opts.
func (r *runner) appendInput(ctx context.Context, p *folder.Part, opts file.Options) (err error) {
	if r.in, err = openInput(&r.cfg, p); err != nil {
		return err
	}
	defer r.in.close()
	table := r.cfg.Table
	if !table.IsSettled() || !table.Fits {
		if err := r.openTopicIfExists(ctx); err != nil {
			return err
		}
		table.Begin(r.info.Schema)
	}
	if r.in.pipe {
		opts.Wait = inferenceWait
	}
	opts.Bad = r.handleBadRow
	opts.Warn = func(warning string) {
		if r.cfg.Warn != nil {
			r.cfg.Warn(r.in.name, warning)
		}
	}
	part, err := table.OpenRows(p, r.in.r, opts)
	if err != nil {
		return err
	}
	defer part.Close()
	rs := part.File
	r.in.options = part.Options
	begun, err := r.wasBegunWithPrefixes(ctx, rs)
	if err != nil {
		return err
	}
	if begun {
		opts.Warn("the topic has the log's first lines with the container's prefixes, so the others keep them too; a new topic gets the log without them")
		opts.KeepPrefixes = true
		return r.appendInput(ctx, p, opts)
	}
	for _, d := range file.DetectedLayoutOf(rs).Warnings {
		opts.Warn(d)
	}
	if file.HasOnlyHeader(rs) {
		return nil
	}
	// A text file is identified by its beginning. Its content matters only to find the rows of an earlier run, or equal parts of a folder.
	if r.in.hashed && (file.HashThroughFirstRow(rs) == 0 || !r.wasEmpty || p.Member != "") {
		if err := r.in.addContentHashToKeyPrefix(); err != nil {
			return err
		}
	}
	r.in.addSettingsToKeyPrefix(&r.cfg, rs)
	if _, err := newPartitioner(part.Schema(), 1, r.cfg.KeyColumn); err != nil { // validate the key column before the topic is created
		return err
	}
	// An existing topic's schema is changed only after the input has been checked against any earlier input with the
	// same ID.
	prepared := r.topic == nil
	if prepared {
		if err := r.ensureTopic(ctx, part.Schema()); err != nil {
			return err
		}
	}
	if err := r.findResumePointOfPart(ctx, part); err != nil {
		return err
	}
	r.seen = 0
	return r.appendChunks(ctx, part, prepared)
}

// appendChunks appends the rows of the current input that come after r.from. prepared is true if the topic is known to have their columns.
func (r *runner) appendChunks(ctx context.Context, rs file.Rows, prepared bool) (err error) {
	defer func() { err = cmp.Or(r.flushGroup(ctx), err) }() // the rows before a malformed one are appended too
	r.at = slices.Clone(r.from)
	if len(r.from) == 1 && r.from[0].row < r.knownRows {
		r.from[0], r.at[0].row = progressMark{row: r.knownRows, number: -1}, r.knownRows
	}
	defer func() { r.knownRows = max(0, r.knownRows-r.seen) }()
	schema := rs.Schema()
	deal, err := newPartitioner(schema, len(r.from), r.cfg.KeyColumn)
	if err != nil {
		return err
	}
	r.group.isSpoolAsTopic = false
	for {
		if err := r.appendSpooledSegments(ctx, rs); err != nil {
			return err
		}
		c, err := rs.Next(r.nextChunkRowCount())
		if err == nil && c.Rows.Schema() != schema && !rows.Same(c.Rows.Schema(), schema) {
			schema, prepared = c.Rows.Schema(), false
			if deal, err = newPartitioner(schema, len(r.from), r.cfg.KeyColumn); err != nil {
				c.Rows.Release()
				return err
			}
		}
		if err == io.EOF {
			if err := r.flushGroup(ctx); err != nil {
				return err
			}
			r.reportProgress(rs)
			if err = r.checkInputNotShorter(); err == nil && !prepared {
				err = r.ensureTopic(ctx, schema)
			}
			return err
		}
		if err != nil {
			return err
		}
		if err = r.verifyRowChecksums(c); err == nil {
			err = r.checkSameKeyColumn(deal, c)
		}
		if err == nil {
			err = r.checkSameValues(ctx, c)
		}
		if err == nil && !prepared && slices.ContainsFunc(r.from, func(m progressMark) bool { return m.row < r.seen }) {
			prepared, err = true, r.ensureTopic(ctx, schema)
		}
		if err == nil {
			err = file.SplitAroundOversizedRows(r.in.name, c, rows.MaxAppend, func(c file.Chunk) error { return r.appendOrCollect(ctx, deal, c) }, r.handleBadRow)
		}
		c.Rows.Release()
		if err != nil {
			return err
		}
		r.reportProgress(rs)
	}
}

// openTopicIfExists opens the topic if it exists, and refreshes r.info.
func (r *runner) openTopicIfExists(ctx context.Context) error {
	if r.topic == nil {
		t, err := callWithRetry(ctx, r, func(ctx context.Context) (source.Topic, error) { return r.stream.Open(ctx, r.cfg.Topic) })
		if errors.Is(err, tidemill.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		r.topic = t
	}
	return r.refreshTopicInfo(ctx)
}

// closeTopic closes the topic if it is open.
func (r *runner) closeTopic() {
	if r.topic != nil {
		r.topic.Close()
	}
}

func (r *runner) refreshTopicInfo(ctx context.Context) (err error) {
	if r.info, err = callWithRetry(ctx, r, r.topic.Info); err != nil {
		return err
	}
	if err := source.CheckSamePartitionCount(r.cfg.Topic, r.info.Partitions, r.cfg.Partitions); err != nil {
		return err
	}
	for len(r.res.Next) < r.info.Partitions { // the topic may have gained partitions since the last refresh
		r.res.Next = append(r.res.Next, 0)
	}
	return nil
}

// findStoredProgress finds how much of the input with the given key prefix each partition holds, and reports whether any holds
// some. An input that was begun before the topic grew keeps its original number of partitions, because a row's
// partition must not change between two runs. Inputs that are begun after the topic has grown have the partition count
// in their keys.
func (r *runner) findStoredProgress(ctx context.Context, prefix string) (begun bool, err error) {
	sizes := append(slices.Clone(r.info.Former), r.info.Partitions)
	for i := len(sizes) - 1; i >= 0; i-- {
		r.in.prefix = prefix
		if i > 0 {
			r.in.prefix = fmt.Sprintf("%s:of=%d", prefix, sizes[i])
		}
		begun, err := r.readProgressMarks(ctx, sizes[i])
		if begun || err != nil {
			return begun, err
		}
	}
	// The input is new, so it uses all partitions.
	r.from = make([]progressMark, r.info.Partitions)
	r.in.prefix = prefix
	if len(sizes) > 1 {
		r.in.prefix = fmt.Sprintf("%s:of=%d", prefix, r.info.Partitions)
	}
	return false, nil
}

// readProgressMarks reads how much of the input each of the first n partitions holds, and reports whether any of them holds some.
func (r *runner) readProgressMarks(ctx context.Context, n int) (begun bool, err error) {
	r.from = make([]progressMark, n)
	if r.wasEmpty && !r.prefixes[r.in.prefix] { // the first append finds the marks of a concurrent run
		return false, nil
	}
	for p := range r.from {
		if r.from[p], err = r.lastProgressMark(ctx, p); err != nil {
			return false, err
		}
		begun = begun || r.from[p].row > 0
	}
	return begun, nil
}

// lastProgressMark returns the mark of the input's last append key in partition p, or the zero mark if there is none.
func (r *runner) lastProgressMark(ctx context.Context, p int) (progressMark, error) {
	key, err := callWithRetry(ctx, r, func(ctx context.Context) (string, error) { return r.topic.LastKey(ctx, p, r.in.prefix) })
	if err != nil || key == "" {
		return progressMark{}, err
	}
	_, n, err := source.SplitAppendKey(key)
	return r.decodeProgressMark(n), err
}

// nextChunkRowCount returns the number of rows to read for the next appends.
func (r *runner) nextChunkRowCount() int {
	n := r.cfg.BatchRows * r.info.Partitions
	if r.cfg.Rate > 0 {
		n = min(n, max(1, int(r.cfg.Rate*r.cfg.Flush.Seconds())))
	}
	return n
}

// callWithTimeout calls f, a request to the stream, with the limits of Config.Timeout and Config.Waiting.
func callWithTimeout[T any](ctx context.Context, timeout time.Duration, waiting func(), f func(context.Context) (T, error)) (T, error) {
	if waiting != nil {
		const notice = 3 * time.Second
		defer time.AfterFunc(notice, waiting).Stop()
	}
	if timeout == 0 {
		return f(ctx)
	}
	within, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	got, err := f(within)
	if err != nil && within.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("the stream has not answered for %v: %w", timeout, tidemill.ErrUnavailable)
	}
	return got, err
}

// callWithRetry calls f, a read request or a topic creation, with the limits of Config.Timeout and Config.Waiting. Such
// requests time out sooner than appends, and the stream may only be restarting. So f is retried while the stream is
// unavailable, until Config.Timeout.
func callWithRetry[T any](ctx context.Context, r *runner, f func(context.Context) (T, error)) (T, error) {
	return callWithTimeout(ctx, r.cfg.Timeout, r.cfg.Waiting, func(ctx context.Context) (T, error) {
		for {
			got, err := f(ctx)
			if r.cfg.Timeout == 0 || ctx.Err() != nil || !errors.Is(err, tidemill.ErrUnavailable) {
				return got, err
			}
			retry.Sleep(ctx, 200*time.Millisecond)
		}
	})
}

// waitForRateLimit waits until Config.Rate allows n more rows.
func (r *runner) waitForRateLimit(ctx context.Context, n int64) error {
	if r.cfg.Rate <= 0 {
		return ctx.Err()
	}
	due := r.began.Add(time.Duration(float64(r.res.Rows+n) / r.cfg.Rate * float64(time.Second)))
	t := time.NewTimer(time.Until(due))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// handleBadRow writes a malformed or oversized row to Config.DeadLetter if that is set. Otherwise it skips a line of a log,
// and returns the error of any other row. It warns of the first skipped lines, and then whenever their number has doubled.
func (r *runner) handleBadRow(b file.BadRow) error {
	if r.cfg.DeadLetter != nil {
		return r.writeDeadLetter(b)
	}
	if !b.InLog {
		return b.Err
	}
	r.res.Bad++
	if n := r.res.Bad; r.cfg.Warn != nil && (n < 4 || n&(n-1) == 0) {
		r.cfg.Warn(r.in.name, fmt.Sprintf("line %d is a bad row and was skipped (%d so far; --dead-letter keeps them): %s", b.Err.Place.Line, n, b.Err.What))
	}
	return nil
}

// writeDeadLetter writes a malformed row to Config.DeadLetter. It skips a row that an earlier run has passed, because that run has
// already written it.
func (r *runner) writeDeadLetter(b file.BadRow) error {
	r.res.Bad++
	for _, from := range r.from {
		if b.Index < from.row {
			return nil
		}
	}
	return r.encodeDeadLetter(b)
}

func (r *runner) encodeDeadLetter(b file.BadRow) error {
	line, err := json.Marshal(struct {
		File   string `json:"file"`
		Line   int    `json:"line"`
		Column int    `json:"column,omitempty"`
		Row    int64  `json:"row"`
		Error  string `json:"error"`
		Raw    string `json:"raw"`
	}{r.in.name, b.Err.Place.Line, b.Err.Place.Column, b.Index, b.Err.What, string(b.Raw)})
	if err != nil {
		return fmt.Errorf("write a dead letter: %w", err)
	}
	if _, err := r.cfg.DeadLetter.Write(append(line, '\n')); err != nil {
		return fmt.Errorf("write a dead letter: %w", err)
	}
	return nil
}

// reportProgress reports how far the run has got with the rows rs of the current input.
func (r *runner) reportProgress(rs file.Rows) {
	if r.cfg.Progress == nil {
		return
	}
	p := Progress{Rows: r.res.Rows, Skipped: r.res.Skipped, Bad: r.res.Bad, Size: r.in.size}
	if r.cfg.Stdin == nil {
		p.File = r.in.name
	}
	if part, ok := rs.(*folder.Rows); ok {
		rs = part.File
	}
	if share, ok := file.SpoolReadFraction(rs); ok {
		p.Read = int64(share * float64(p.Size))
	} else if r.in.read != nil {
		p.Read = *r.in.read
	}
	r.cfg.Progress(p)
}
