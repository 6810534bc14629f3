package join

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Feed passes the records of a label topic or file to a Join and to a KeyCheck, including those that cannot be read.
type Feed struct {
	Join      *Join
	Keys      *KeyCheck
	Query     *Query
	Key, Time string // columns of the labels

	reader    *Reader
	schema    *arrow.Schema  // the schema for which reader was built
	keyMember *regexp.Regexp // see keysInJSON; nil until it is needed
}

// KeysAndTimes returns the named key column of a batch, and the values of the named time column. It may be called concurrently
// with any method.
func (j *Join) KeysAndTimes(batch arrow.RecordBatch, key, time string) (arrow.Array, []int64, error) {
	for _, name := range []string{key, time} {
		if !batch.Schema().HasField(name) {
			return nil, nil, tidemill.Invalid("there is no column %q any more", "submit the pipe again", name)
		}
	}
	return batch.Column(batch.Schema().FieldIndices(key)[0]), j.cfg.Times.NamedColumn(batch, time), nil
}

// Add takes the next batch of partition p. now is the wall clock time. It returns the latest time that a label in the batch can have.
func (f *Feed) Add(p int, b tidemill.Batch, now int64) (latest int64, err error) {
	key, times, err := f.Join.KeysAndTimes(b.Rows, f.Key, f.Time)
	if err != nil {
		return 0, err
	}
	if schema := b.Rows.Schema(); f.schema == nil || !rows.Same(schema, f.schema) { // a column's type may have been widened
		if f.reader, err = NewReader(f.Query, schema); err != nil {
			return 0, err
		}
		f.schema = schema
	}
	for i, t := range times {
		if f.Join.isPlaceholder(t, now) {
			times[i] = NoTime
		}
	}
	labels, err := f.reader.Labels(b.Rows, key, times)
	if err != nil {
		return 0, err
	}
	f.Keys.AddLabels(key, labels)
	latest = slices.Max(append(times, NoTime))
	if slices.ContainsFunc(labels, func(l Label) bool { return l.Match && l.Time == NoTime }) {
		latest = max(latest, now)
	}
	added := 0
	for _, bad := range b.Bad {
		if bad.Cause != "" && bad.Cause != tidemill.Unavailable {
			continue
		}
		from := added
		for added < len(labels) && b.Offset(added) < bad.Offset {
			added++
		}
		f.Join.AddLabels(p, labels[from:added], now)
		f.addUnreadable(p, bad.Raw, key.DataType(), now)
		latest = max(latest, now)
	}
	f.Join.AddLabels(p, labels[added:], now)
	return latest, nil
}

// isPlaceholder reports whether a label's time stands for a missing one, as 0, 0001-01-01 and 9999-12-31 do. now is the wall clock time.
func (j *Join) isPlaceholder(t, now int64) bool {
	const decades = 20 * 365 * day
	begin, ok := j.EarliestBeginTime()
	return ok && ((t <= day && t < begin-decades) || t > max(now, begin)+decades)
}

// addUnreadable keeps a record that cannot be decoded from making its event negative. A JSON object that shows its key concerns only
// that key, and text without an object is no label. Any other record may be the label of any event of its time.
func (f *Feed) addUnreadable(p int, raw []byte, keyType arrow.DataType, now int64) {
	f.Join.unreadable++
	keys := f.keysInJSON(raw, keyType)
	for _, key := range keys {
		f.Join.addUndated(key, now)
	}
	isPlainText := len(raw) > 0 && utf8.Valid(raw) && !bytes.ContainsFunc(raw, func(r rune) bool { return r == '{' || r < '\t' })
	if len(keys) == 0 && !isPlainText {
		f.Join.LoseLabels(p, now)
	}
}

// keysInJSON returns the hashes of the values that members with the key's name have in a JSON text, which may be cut off.
func (f *Feed) keysInJSON(raw []byte, keyType arrow.DataType) []uint64 {
	if f.keyMember == nil {
		name := f.Key[strings.LastIndexByte(f.Key, '.')+1:]
		f.keyMember = regexp.MustCompile(`"` + regexp.QuoteMeta(name) + `"\s*:\s*(?:"([^"\\]+)"|([-0-9.eE+]+)\s*[,}])`)
	}
	b := array.NewBuilder(memory.DefaultAllocator, keyType)
	defer b.Release()
	for _, m := range f.keyMember.FindAllSubmatch(raw, -1) {
		if b.AppendValueFromString(cmp.Or(string(m[1]), string(m[2]))) != nil {
			return nil
		}
	}
	values := b.NewArray()
	defer values.Release()
	keys := make([]uint64, values.Len())
	if new(feature.Reader).Keys(keys, 1, values) != nil {
		return nil
	}
	return keys
}

// Check returns an input error if a bounded join has no label with a time, or if the labels fail to name their events.
func (f *Feed) Check() error {
	j := f.Join
	if j.cfg.Bounded && !j.cfg.Own && len(j.feeds) == 0 && j.untimed > 0 {
		return tidemill.Invalid("no label has a readable time in column %q", "give each label its time, or compare another time column", f.Time)
	}
	return f.Keys.Check()
}
