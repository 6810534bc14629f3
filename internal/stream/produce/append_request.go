package produce

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Request is an input that is entirely in memory, such as the body of an HTTP request.
type Request struct {
	Body []byte // uncompressed text in the format that Config.Read names
	// Key makes the request idempotent for as long as the stream remembers a source.RequestPrefix. With "" the rows are always appended.
	Key string
	// Decoding is an optional callback that runs before Body is decoded, and may block. The function that it returns is
	// called after decoding.
	Decoding func(context.Context) (done func(), err error)
	// Hold is called with the size of each decoded part, in bytes. An error from it refuses the request. It may be nil.
	Hold func(bytes int64) error
	// MaxBytes limits the size of the decoded rows; 0 means no limit.
	MaxBytes int64
	// DeadLetters sends malformed rows to the topic that refusals.DeadLetterTopic names. The other rows are appended.
	DeadLetters bool
}

// RequestResult reports what Append did, even if it failed.
type RequestResult struct {
	Result
	NewLetters int64    // number of the Bad rows that no earlier request with the same key had stored
	FirstBad   string   // error of the first malformed row
	LeftOut    []string // fields that cannot be columns
}

// Append adds the rows of a request to cfg.Topic, which it creates or extends as Run does. It also uses the fields
// Read, Partitions, KeyColumn and Warn of cfg, and its limits. Warn also receives a notice for each new column.
//
// All rows are checked first: without DeadLetters, a malformed row fails the request, and nothing is changed. If the
// stream fails, some rows may be stored; repeating the request with the same Key adds the others. A different request
// with that Key is refused with tidemill.ErrExists.
func Append(ctx context.Context, stream source.Stream, cfg Config, req Request) (RequestResult, error) {
	res := RequestResult{Result: Result{Topic: cfg.Topic}}
	if err := cfg.checkAndSetDefaults(); err != nil {
		return res, err
	}
	if req.DeadLetters {
		if err := source.CheckName("topic", refusals.DeadLetterTopic(cfg.Topic)); err != nil {
			return res, err
		}
	}
	if done, err := appendUsualRequest(ctx, stream, cfg, &req, &res); done {
		return res, err
	}
	r := newRequestRunner(stream, cfg, &req, &res)
	defer r.closeTopic()
	if err := r.openTopicIfExists(ctx); err != nil {
		return res, err
	}
	isNew := r.topic == nil
	err := r.appendRequest(ctx, &req, &res)
	if err != nil && isNew && r.topic == nil && r.openTopicIfExists(ctx) == nil && r.topic != nil {
		err = r.appendRequest(ctx, &req, &res) // retry, because another request has meanwhile created the topic with other columns
	}
	for req.DeadLetters { // if a column cannot be widened, its fractions are the malformed rows
		narrow, ok := errors.AsType[*cannotWidenError](err)
		if !ok || slices.Contains(r.cfg.Read.NeverWiden, narrow.column) {
			break
		}
		r.cfg.Read.NeverWiden = append(r.cfg.Read.NeverWiden, narrow.column)
		err = r.appendRequest(ctx, &req, &res)
	}
	return res, err
}

func newRequestRunner(stream source.Stream, cfg Config, req *Request, res *RequestResult) *runner {
	return &runner{cfg: cfg, stream: stream, res: &res.Result, in: &input{name: "body"}, events: req.Key == "", sums: true}
}

// appendRequest decodes, checks and appends the rows of req.
func (r *runner) appendRequest(ctx context.Context, req *Request, res *RequestResult) error {
	d := &decodedRequest{req: req}
	defer d.release()
	err := r.decodeRequest(ctx, req, d)
	if r.recent && (err != nil || !d.fitsUnchangedTopic(r.info.Schema)) {
		return errNeedsCurrentTopic
	}
	if err != nil {
		return err
	}
	res.LeftOut = d.leftOut
	// Every append key carries the checksum of the whole request.
	sum := xxh3.HashSeed(req.Body, xxh3.HashString(string(r.cfg.Read.Format)+" "+r.cfg.KeyColumn))
	if len(d.letters) == 0 {
		return r.appendDecodedRows(ctx, d, sum)
	}
	slices.SortFunc(d.letters, func(a, b deadLetter) int { return cmp.Compare(a.index, b.index) })
	sum = d.checksumWithLetters(sum)
	if err := d.joinChunks(r.cfg.BatchRows, r.cfg.Read.Mem); err != nil {
		return err
	}
	dead, err := r.openDeadLetterTopic(ctx, req.Key, sum)
	defer dead.closeTopic()
	if err != nil {
		return err
	}
	if err := r.appendDecodedRows(ctx, d, sum); err != nil {
		return err
	}
	err = dead.appendDeadLetters(ctx, d, sum)
	res.Bad, res.NewLetters, res.FirstBad = int64(len(d.letters)), dead.res.Rows, d.letters[0].err
	if r.cfg.Warn != nil {
		r.cfg.Warn(r.in.name, fmt.Sprintf("malformed rows are in topic %q, such as row %d: %s", dead.cfg.Topic, d.letters[0].index, res.FirstBad))
	}
	return err
}

// appendDecodedRows appends the well-formed rows of a request whose checksum is sum.
func (r *runner) appendDecodedRows(ctx context.Context, d *decodedRequest, sum uint64) error {
	if len(d.chunks) == 0 {
		return nil
	}
	// An existing topic is changed only after the key has been checked.
	before := r.info.Schema
	if r.topic == nil {
		if err := r.ensureTopic(ctx, d.schema); err != nil {
			return err
		}
	}
	shift, err := r.findStoredRequestRows(ctx, d.req.Key, sum)
	if err != nil {
		return err
	}
	if err := r.ensureTopic(ctx, d.schema); err != nil {
		return err
	}
	r.warnAboutColumns(before, d)
	deal, err := newPartitioner(d.schema, len(r.from), r.cfg.KeyColumn)
	if err != nil {
		return err
	}
	deal.shift = shift
	for _, c := range d.chunks {
		c.Sums = slices.Repeat([]uint64{sum}, int(c.Rows.NumRows()))
		if err := r.appendMissingRows(ctx, deal, c); err != nil {
			return err
		}
	}
	return nil
}

// findStoredRequestRows determines which rows of a request are already stored. It returns the partition of the first row, which
// differs between requests so that short ones do not all go to partition 0.
func (r *runner) findStoredRequestRows(ctx context.Context, key string, sum uint64) (shift int64, err error) {
	if key == "" {
		r.from, r.at = make([]progressMark, r.info.Partitions), make([]progressMark, r.info.Partitions)
		return rand.Int64N(int64(len(r.from))), nil
	}
	hash := xxh3.HashString128(key)
	begun, err := r.findStoredProgress(ctx, fmt.Sprintf("%s%016x%016x", source.RequestPrefix, hash.Hi, hash.Lo))
	if err != nil {
		return 0, err
	}
	if begun && r.recent { // the key may be from a topic that has just been deleted
		return 0, errNeedsCurrentTopic
	}
	r.checkMark = func(m progressMark) error {
		if m.row > 0 && (uint64(m.number)^sum)&(1<<sumBits-1) != 0 {
			return fmt.Errorf("the idempotency key %.80q was used for a different request to topic %q; give each request its own key, and repeat a request unchanged: %w",
				key, r.cfg.Topic, tidemill.ErrExists)
		}
		return nil
	}
	for _, m := range r.from {
		if err := r.checkMark(m); err != nil {
			return 0, err
		}
	}
	r.at = slices.Clone(r.from)
	return int64(hash.Lo % uint64(len(r.from))), nil
}

// warnAboutColumns calls Config.Warn for each of the reader's warnings and for each new column. before is the topic's
// earlier schema, or nil for a new topic.
func (r *runner) warnAboutColumns(before *arrow.Schema, d *decodedRequest) {
	if r.cfg.Warn == nil {
		return
	}
	for _, w := range d.warnings {
		r.cfg.Warn(r.in.name, w)
	}
	for _, f := range d.schema.Fields() {
		if before == nil || !before.HasField(f.Name) {
			r.cfg.Warn(r.in.name, fmt.Sprintf("column %q is new, and has type %s", f.Name, rows.TypeName(f.Type)))
		}
	}
}

// decodedRequest holds the rows of a request.
type decodedRequest struct {
	schema   *arrow.Schema // the topic's columns, followed by the new ones
	chunks   []file.Chunk
	letters  []deadLetter
	warnings []string
	leftOut  []string // fields that cannot be columns
	req      *Request
	bytes    int64 // size of the chunks
}

func (d *decodedRequest) release() {
	for _, c := range d.chunks {
		c.Rows.Release()
	}
	d.chunks, d.letters, d.bytes = nil, nil, 0
}

// columnHasValues reports whether the named column, or any column if name is "", has a value in some row.
func (d *decodedRequest) columnHasValues(name string) bool {
	for _, c := range d.chunks {
		for i, column := range c.Rows.Columns() {
			if (name == "" || name == c.Rows.ColumnName(i)) && hasNonEmptyValue(column) {
				return true
			}
		}
	}
	return false
}

// addDecodedBytes adds to the size of the rows, and passes the number to Request.Hold.
func (d *decodedRequest) addDecodedBytes(bytes int) error {
	d.bytes += int64(max(0, bytes))
	if err := d.req.checkSizeLimit(d.bytes); err != nil || d.req.Hold == nil || bytes <= 0 {
		return err
	}
	return d.req.Hold(int64(bytes))
}

// checkSizeLimit returns an error if decoded rows of this size exceed the limit.
func (req *Request) checkSizeLimit(bytes int64) error {
	if req.MaxBytes > 0 && bytes > req.MaxBytes {
		return tidemill.Invalid("the rows take more than %d bytes in memory", "send fewer rows in a request", req.MaxBytes)
	}
	return nil
}

// checkAllNullRowsFitLimit returns an error if the rows would exceed the limit even without values, because a missing value takes
// as much space as any other. The rows will have the columns of all schemas, which may be nil.
func (req *Request) checkAllNullRowsFitLimit(format file.Format, schemas ...*arrow.Schema) error {
	var rowBytes int64
	counted := map[string]bool{}
	for _, s := range schemas {
		for i := 0; s != nil && i < s.NumFields(); i++ {
			f := s.Field(i)
			bits := 32 // the offset of a text or a list
			if t, ok := f.Type.(arrow.FixedWidthDataType); ok {
				bits = t.BitWidth()
			}
			if !counted[f.Name] {
				rowBytes += int64(bits / 8)
			}
			counted[f.Name] = true
		}
	}
	if req.checkSizeLimit(rowBytes*int64(len(req.Body)/2)) == nil { // a row has at least two bytes
		return nil
	}
	return req.checkSizeLimit(rowBytes * int64(file.CountRows(req.Body, format)))
}

// decodeRequest fills d with the rows of req, in the form in which they are appended. It detects every error that the rows can
// cause, before anything is appended.
func (r *runner) decodeRequest(ctx context.Context, req *Request, d *decodedRequest) error {
	if req.Decoding != nil {
		done, err := req.Decoding(ctx)
		if err != nil {
			return err
		}
		defer done()
	}
	opts := r.cfg.Read
	if err := req.checkAllNullRowsFitLimit(opts.Format, r.info.Schema); err != nil {
		return err
	}
	if r.topic != nil && strings.EqualFold(opts.Encoding, "utf-8") && opts.Decimal != ',' {
		// Fast path: most requests are written by programs and have exactly the topic's columns. Other requests, and
		// all errors, take the slower path below.
		rs, err := file.OpenWithKnownSchema(r.in.name, req.Body, opts.Format, r.info.Schema)
		if err == nil && r.readChunks(ctx, rs, d) == nil && d.columnHasValues(r.cfg.KeyColumn) {
			return r.convertToTopicSchema(d, rs.Schema())
		}
		d.release()
	}
	opts.Plain, opts.Empty, opts.Widen, opts.Key = true, true, true, r.cfg.KeyColumn
	opts.InferRows = len(req.Body) + 1 // infer the schema from all rows, because any row may add a column
	if r.topic != nil {
		opts.AddTopicTypes(r.info.Schema)
	}
	if req.DeadLetters {
		opts.Bad, opts.RejectAmbiguous = d.addBadRow, true
	}
	rs, err := file.OpenRows(r.in.name, bytes.NewReader(req.Body), opts)
	if bad, ok := errors.AsType[*tidemill.InputError](err); ok && req.DeadLetters && bad.Place.Line > 0 {
		if rs, _ = r.openUnreadableBody(req.Body, opts); rs != nil {
			err = nil
		}
	}
	if err != nil {
		return err
	}
	if err := req.checkAllNullRowsFitLimit(opts.Format, r.info.Schema, rs.Schema()); err != nil {
		rs.Close()
		return err
	}
	if err := r.readChunks(ctx, rs, d); err != nil || len(d.chunks) == 0 {
		return err
	}
	if err := r.checkWidenedColumns(ctx, d, rs.Schema()); err != nil {
		return err
	}
	return r.convertToTopicSchema(d, rs.Schema())
}

// readChunks appends all rows of rs to d, and closes rs.
func (r *runner) readChunks(ctx context.Context, rs file.Rows, d *decodedRequest) error {
	defer rs.Close()
	defer func() { // the reader warns of a row of totals only when it reaches the row
		layout := file.DetectedLayoutOf(rs)
		d.warnings, d.leftOut = layout.Warnings, layout.LeftOut()
	}()
	for !file.HasOnlyHeader(rs) {
		c, err := rs.Next(r.cfg.BatchRows)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		d.chunks = append(d.chunks, c)
		size := rows.Size(c.Rows)
		if len(d.letters) > 0 {
			size += columnOverhead * int(c.Rows.NumCols())
		}
		if err := errors.Join(ctx.Err(), d.addDecodedBytes(size)); err != nil {
			return err
		}
	}
	return nil
}

// convertToTopicSchema converts all chunks to the schema that the topic will have. read is the schema of the last chunk, which has the
// widest types. A new column without any value is left out, so that a later request decides its type.
func (r *runner) convertToTopicSchema(d *decodedRequest, read *arrow.Schema) error {
	if _, err := newPartitioner(read, 1, r.cfg.KeyColumn); err != nil {
		return err
	}
	if r.topic != nil && rows.Same(read, r.info.Schema) && d.hasOnlyNullableColumnsOf(read) {
		d.schema = r.info.Schema
		return d.removeOversizedRows(r.in.name)
	}
	var fields []arrow.Field
	if r.topic != nil {
		fields = r.info.Schema.Fields()
	}
	var kept []int
	for i, f := range read.Fields() {
		if r.topic != nil && r.info.Schema.HasField(f.Name) {
			fields[r.info.Schema.FieldIndices(f.Name)[0]].Type = f.Type
		} else if f.Name == r.cfg.KeyColumn || d.columnHasValues(f.Name) {
			f.Nullable = true
			fields = append(fields, f)
		} else {
			continue
		}
		kept = append(kept, i)
	}
	if len(kept) == 0 {
		return tidemill.Invalid("the rows have no values", "send at least one column with a value")
	}
	var err error
	if d.schema, err = rows.Check(arrow.NewSchema(fields, nil)); err != nil {
		return err
	}
	fitter := rows.NewSchemaConverter(d.schema, r.cfg.Read.Mem)
	for i := range d.chunks {
		c := &d.chunks[i]
		part, size := selectColumns(c.Rows, kept), rows.Size(c.Rows)
		fitted, err := fitter.Fit(part)
		part.Release()
		if err != nil {
			return err
		}
		c.Rows.Release()
		c.Rows = fitted
		if err := d.addDecodedBytes(rows.Size(fitted) - size); err != nil {
			return err
		}
	}
	return d.removeOversizedRows(r.in.name)
}

// hasOnlyNullableColumnsOf reports whether all chunks have the given schema, and that schema accepts any row.
func (d *decodedRequest) hasOnlyNullableColumnsOf(schema *arrow.Schema) bool {
	for i := range schema.NumFields() {
		if !schema.Field(i).Nullable {
			return false
		}
	}
	return !slices.ContainsFunc(d.chunks, func(c file.Chunk) bool { return !rows.Same(c.Rows.Schema(), schema) })
}

// removeOversizedRows treats the rows that are too large for any append as malformed.
func (d *decodedRequest) removeOversizedRows(name string) (err error) {
	whole := d.chunks
	d.chunks = nil
	keep := func(c file.Chunk) error {
		c.Rows.Retain()
		d.chunks = append(d.chunks, c)
		return nil
	}
	for _, c := range whole {
		if err == nil {
			err = file.SplitAroundOversizedRows(name, c, rows.MaxAppend, keep, d.addBadRow)
		}
		c.Rows.Release()
	}
	return err
}

// hasNonEmptyValue reports whether a column has anything but nulls, and lists without a value.
func hasNonEmptyValue(a arrow.Array) bool {
	if l, ok := a.(*array.List); ok {
		return hasNonEmptyValue(l.ListValues())
	}
	return a.NullN() < a.Len()
}

// selectColumns returns the given columns of rec. The caller releases both.
func selectColumns(rec arrow.RecordBatch, columns []int) arrow.RecordBatch {
	fields, arrays := make([]arrow.Field, len(columns)), make([]arrow.Array, len(columns))
	for k, i := range columns {
		fields[k], arrays[k] = rec.Schema().Field(i), rec.Column(i)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), arrays, rec.NumRows())
}
