package rows

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/eventtime"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// Config has the services that a Reader uses.
type Config struct {
	Source source.Stream
	Bucket *blob.Bucket // holds the job's snapshots and score files
	Logger *slog.Logger
	Batch  int // maximum number of rows in one batch
	// Alarmed is called when Notices has a new alarm. Any goroutine may call it, and it must not block.
	Alarmed func()
	// Yield, unless nil, is called between two batches of a long read. It carries out urgent work.
	Yield func(context.Context) error
}

// Reader reads one model's topic. It belongs to one goroutine, except for Notices.
type Reader struct {
	Spec  tidemill.Spec // the spec of the newest version made by the model's own job
	Job   string        // the name of the job that trained the version from which Spec was taken
	Parts int           // number of partitions of the topic

	// Floor is a lower bound on the cuts of future versions.
	Floor tidemill.Cut
	// End is the end of the topic at the time it became known that no more versions will be made. It is nil until then.
	End tidemill.Cut
	// First is the beginning of the topic at the time needed rows were found to be dropped; nil if that has not
	// happened.
	First tidemill.Cut
	// Baseline is the constant baseline that versions have to beat.
	Baseline *predict.ConstantBaseline
	// Present is the event time that the topic has reached. It is set only if the topic is live and the gate excludes
	// old events.
	Present gate.Present
	// Unreadable is the reason why Open could not use the topic, or nil.
	Unreadable error

	cfg     Config
	plan    *feature.Plan  // the job's feature plan; nil if the topic cannot be read
	windows *windowed.Plan // the job's windowed columns; nil if it has none
	length  tidemill.Cut   // lower bound on the topic's end offsets
	learned tidemill.Cut   // Baseline has learned the rows before this cut
	known   knownSnapshot  // see NoteSnapshotOf
	tail    *followState   // state of Follow; nil unless the reader is following
	clock   *feature.Clock // reads the job's time column, named or inferred; nil if the job has none
	drift   driftDetectors
	history backfillDetector
	sampler sampler
	budget  budgetSampler
	bursts  burstEndFinder
}

// New returns a reader that is not open yet.
func New(cfg Config) *Reader { return &Reader{cfg: cfg} }

// Open prepares to read the topic of a version. A missing topic is not an error, because promote and rollback work
// without it. The reader must not be following its topic.
func (r *Reader) Open(ctx context.Context, v *snapshot.VersionManifest) error {
	r.Spec, r.Job, r.plan, r.Unreadable = v.Spec, v.Version.Job, nil, nil
	r.Present, r.history, r.clock, r.known = gate.Present{}, backfillDetector{}, nil, knownSnapshot{}
	r.Parts = max(1, len(r.CutInJudgedTopic(&v.Version, &v.Spec)))
	info, err := r.topicInfo(ctx)
	if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrInvalid) {
		r.cfg.Logger.Warn("versions cannot be judged without their topic", "topic", r.Spec.Stream.Topic, "err", err)
		r.Unreadable = err
		return nil
	}
	if err != nil {
		return err
	}
	r.Parts = max(r.Parts, len(info.Next))
	r.length = r.PadCutToPartitionCount(info.Next)
	err = foreign.CacheModelsUsedBySpec(ctx, &r.Spec, func(ctx context.Context, sum string) ([]byte, error) {
		return snapshot.ReadGraphFile(ctx, r.cfg.Bucket, sum)
	})
	if err != nil && !retry.IsDataLoss(err) {
		return err
	}
	schema, err := r.withoutGainedColumns(ctx, v, info.Schema)
	if err != nil {
		return err
	}
	if r.plan, r.windows, err = model.CompileFeaturesAndWindows(&r.Spec, schema); err != nil {
		r.cfg.Logger.Error("versions cannot be judged: the topic's schema no longer matches their spec", "topic", info.Name, "err", err)
		r.plan, r.Unreadable = nil, err
		return nil
	}
	r.clock = eventtime.NewReaderForJob(&r.Spec, info.Schema)
	r.markUnlabelledTopicEnd(ctx)
	return nil
}

// withoutGainedColumns applies windowed.WithoutGainedColumns. It reads the version's own schema only if the topic has such a column.
func (r *Reader) withoutGainedColumns(ctx context.Context, v *snapshot.VersionManifest, topic *arrow.Schema) (*arrow.Schema, error) {
	at := slices.IndexFunc(v.Blobs, func(b snapshot.Blob) bool { return b.Kind == snapshot.KindSchema })
	if at < 0 || !slices.ContainsFunc(topic.Fields(), func(f arrow.Field) bool { return windowed.IsAggregate(&v.Spec, f.Name) }) {
		return topic, nil
	}
	data, err := snapshot.ReadBlob(ctx, r.cfg.Bucket, v.Blobs[at])
	if retry.IsDataLoss(err) { // the version cannot be judged at all
		return topic, nil
	} else if err != nil {
		return nil, err
	}
	trained, err := model.DecodeSchema(data)
	if err != nil {
		return nil, err
	}
	return windowed.WithoutGainedColumns(&v.Spec, topic, func(window string) bool { return !trained.HasField(window) }), nil
}

// IsTopicUsable reports whether the topic exists and fits the spec.
func (r *Reader) IsTopicUsable() bool { return r.plan != nil }

// openTopic opens the topic and describes it. The caller closes it unless there is an error.
func (r *Reader) openTopic(ctx context.Context) (source.Topic, source.Info, error) {
	return r.openStreamTopic(ctx, &r.Spec.Stream)
}

// openStreamTopic is like openTopic for the topic that stream names.
func (r *Reader) openStreamTopic(ctx context.Context, stream *tidemill.StreamSpec) (source.Topic, source.Info, error) {
	topic, err := source.OpenSpecTopic(ctx, r.cfg.Source, stream)
	if err != nil {
		return nil, source.Info{}, err
	}
	info, err := topic.Info(ctx)
	if err != nil {
		topic.Close()
	}
	return topic, info, err
}

func (r *Reader) topicInfo(ctx context.Context) (source.Info, error) {
	topic, info, err := r.openTopic(ctx)
	if err == nil {
		topic.Close()
	}
	return info, err
}

// TopicEnd returns the topic's present end. If the topic is gone, that is the zero cut, and the reader is no longer IsTopicUsable.
func (r *Reader) TopicEnd(ctx context.Context) (tidemill.Cut, error) {
	if r.plan == nil {
		return r.PadCutToPartitionCount(nil), nil
	}
	var info source.Info
	err := retry.DoRead(ctx, r.cfg.Logger, "read the topic's end offsets", func() (err error) {
		info, err = r.topicInfo(ctx)
		return err
	})
	if errors.Is(err, tidemill.ErrNotFound) {
		r.plan, err = nil, nil
	}
	return r.PadCutToPartitionCount(info.Next), err
}

// HasNewPartitions reports whether the topic has gained partitions beyond the r.Parts that the reader knows.
func (r *Reader) HasNewPartitions(ctx context.Context) bool {
	info, err := r.topicInfo(ctx)
	return err == nil && len(info.Next) > r.Parts
}

// PadCutToPartitionCount returns a copy of cut with one offset for each of the topic's r.Parts partitions. It appends zeros or truncates
// as needed.
func (r *Reader) PadCutToPartitionCount(cut tidemill.Cut) tidemill.Cut {
	out := make(tidemill.Cut, r.Parts)
	copy(out, cut)
	return out
}

// CutInJudgedTopic returns a version's cut in the judged topic. s is the version's own spec, which may name another topic.
func (r *Reader) CutInJudgedTopic(v *tidemill.Version, s *tidemill.Spec) tidemill.Cut {
	return v.Cut.OfTopic(r.Spec.Stream.Topic, s.Stream.Topic, v.Origins)
}

// PaddedVersionCut returns the offsets in the judged topic up to which a version was trained, padded or truncated to the topic's
// r.Parts partitions.
func (r *Reader) PaddedVersionCut(v *tidemill.Version, s *tidemill.Spec) tidemill.Cut {
	cut := r.PadCutToPartitionCount(r.CutInJudgedTopic(v, s))
	if IsPretrained(v, s) && s.Stream.Topic == r.Spec.Stream.Topic {
		// The rows before the job's start only fill its windows, and the model may have been trained on them.
		return cut.Max(r.PadCutToPartitionCount(s.Train.Begun))
	}
	return cut
}

// IsPretrained reports whether v is the trained model of a graph file, before its job has trained any row. s is its spec.
func IsPretrained(v *tidemill.Version, s *tidemill.Spec) bool {
	return s.Architecture.Trained && v.Examples == 0 && !v.Outside()
}

// VersionCutCappedAtEnd returns the offsets up to which a version was trained, capped at the topic's end. A version may have been
// trained on an earlier topic of the same name, and then all future rows are new to it.
func (r *Reader) VersionCutCappedAtEnd(ctx context.Context, v *snapshot.VersionFiles) (tidemill.Cut, error) {
	cut := r.PaddedVersionCut(&v.Version, &v.Spec)
	if r.plan == nil || CutCovers(r.length, cut) {
		return cut, nil
	}
	end, err := r.TopicEnd(ctx)
	if err != nil {
		return nil, err
	}
	r.length = end
	for p := range cut {
		cut[p] = min(cut[p], end[p])
	}
	return cut, nil
}

// KeepUsableRows returns b without the rows that the job cannot train on, and without old events. It takes ownership of the
// rows of b.
func (r *Reader) KeepUsableRows(b tidemill.Batch) tidemill.Batch {
	if old := r.backfilledRows(b); old != nil {
		defer b.Rows.Release()
		b = FilterBatch(b, func(i int) bool { return !old[i] })
	}
	bad := r.plan.Check(b.Rows, true)
	if len(bad) == 0 {
		return b
	}
	defer b.Rows.Release()
	return windowed.DropFromBatch(b, bad)
}

// FilterBatch returns the rows of b whose index satisfies keep. The caller releases the result, and still owns b.
func FilterBatch(b tidemill.Batch, keep func(row int) bool) tidemill.Batch {
	out := b
	out.Offsets = []int64{}
	var kept []int
	for i := range int(b.Rows.NumRows()) {
		if keep(i) {
			out.Offsets, kept = append(out.Offsets, b.Offset(i)), append(kept, i)
		}
	}
	out.Rows = feature.Keep(b.Rows, kept)
	return out
}

// YieldToUrgentWork lets urgent work go ahead. The caller must hold no model that the gate could discard.
func (r *Reader) YieldToUrgentWork(ctx context.Context) error {
	if r.cfg.Yield == nil {
		return nil
	}
	return r.cfg.Yield(ctx)
}

// readAtOnce is the number of partitions that Read reads at a time. Opening a partition is mostly waiting.
const readAtOnce = 8

// Read returns the rows of one range per partition, as far as the topic still has them. They may include unusable rows. The caller
// releases them, also after an error.
func (r *Reader) Read(ctx context.Context, ranges []tidemill.Range) (out []tidemill.Batch, err error) {
	if r.windows != nil {
		err = r.Scan(ctx, ranges, func(b tidemill.Batch) error {
			out = append(out, b)
			return nil
		})
		return out, err
	}
	topic, info, err := r.openTopic(ctx)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	byPartition := make([][]tidemill.Batch, len(ranges))
	var g errgroup.Group
	g.SetLimit(readAtOnce)
	for p, rng := range clipToRetained(ranges, &info) {
		g.Go(func() error {
			for b, err := range source.Scan(ctx, topic, p, rng, r.cfg.Batch) {
				if err != nil {
					return err
				}
				b.Rows.Retain()
				byPartition[p] = append(byPartition[p], b)
			}
			return nil
		})
		if err = r.YieldToUrgentWork(ctx); err != nil {
			break
		}
	}
	err = cmp.Or(err, g.Wait())
	return slices.Concat(byPartition...), err
}

// clipToRetained returns the parts of one range per partition that the topic holds.
func clipToRetained(ranges []tidemill.Range, info *source.Info) []tidemill.Range {
	ranges = slices.Clone(ranges)
	for p := range ranges[:min(len(ranges), len(info.First))] {
		ranges[p].First, ranges[p].Next = max(ranges[p].First, info.First[p]), min(ranges[p].Next, info.Next[p])
	}
	return ranges
}

// Scan reads one range of any length per partition, without keeping the rows in memory. It passes each batch to f,
// which takes ownership of it.
func (r *Reader) Scan(ctx context.Context, ranges []tidemill.Range, f func(tidemill.Batch) error) error {
	topic, info, err := r.openTopic(ctx)
	if err != nil {
		return err
	}
	defer topic.Close()
	ranges = clipToRetained(ranges, &info)
	from := r.PadCutToPartitionCount(nil)
	for p := range min(len(ranges), len(from)) {
		from[p] = ranges[p].First
	}
	each := f
	f = func(b tidemill.Batch) error { return cmp.Or(each(b), r.YieldToUrgentWork(ctx)) }
	if r.needsMergedLog(&r.Spec, r.windows) {
		return r.scanMerged(ctx, ranges, from, f)
	}
	start, pages, err := r.restoreOwnJobWindows(ctx, topic, info, from)
	if err != nil {
		return err
	}
	for p, rng := range ranges {
		if rng.First >= rng.Next {
			continue
		}
		for _, part := range []tidemill.Range{{First: start[p], Next: rng.First}, rng} {
			for b, err := range source.Scan(ctx, topic, p, part, r.cfg.Batch) {
				if err != nil {
					return err
				}
				b.Rows.Retain() // Follow and f take ownership
				if pages != nil {
					if b, err = r.windows.Follow(pages[p], b); err != nil {
						return err
					}
				}
				if part != rng { // rows before the range are read only to fill the windowed aggregates
					b.Rows.Release()
				} else if err := f(b); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Release releases the rows of all batches.
func Release(batches []tidemill.Batch) {
	for _, b := range batches {
		b.Rows.Release()
	}
}

// PartitionOffsetInCut returns the offset of c in partition p, or 0 if c is shorter.
func PartitionOffsetInCut(c tidemill.Cut, p int) int64 {
	if p < len(c) {
		return c[p]
	}
	return 0
}

// CutCovers reports whether c is at or after other in every partition.
func CutCovers(c, other tidemill.Cut) bool {
	for p, next := range other {
		if PartitionOffsetInCut(c, p) < next {
			return false
		}
	}
	return true
}
