package produce

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

// # Input identity
//
// So that a file that has grown adds only its new rows, a key's number holds the row count in its upper 36 bits, and a checksum of all
// records so far in its lower 27. A run that finds a key reads its input up to that row and compares:
//
//	           Same checksum                        Other checksum, or fewer rows
//	with --id  continues                            is refused as a different input
//	without    continues, whatever the file's name  treats the file as another input
//
// Before it gives up, a run tries each beginning of the last stored row's line. If one has the stored checksum, that line was half written,
// and the file is the same input. A cut in standard input is not found. Without --id, a cut in a file's first row is found only while that
// is the topic's only row.
//
// Without --id, INPUT is a hash of the header and the first row, plus a counter for files that share both. A file that starts with all rows
// of an earlier file counts as that file; give it its own --id to add it in full. Arrow and Parquet files do not grow, and are identified
// by a hash of their content.
//
// Rejected:
//   - Hashing the whole text file. A log that grew by one line would be added again in full.
//   - Never storing a last line without a line ending. Many finished files end like that, and would lose a row.
//   - A local file of names and sizes. Other machines do not have it.
//   - A record of inputs in the stream. After a crash it could disagree with the rows.

// A progressMark records how much of an input a partition holds. The number in its append key has the row count in the high
// bits and a checksum of all earlier records in the low bits. The checksum keeps another input with as many rows from
// being mistaken for this one. For inputs without text records, and inputs begun by an earlier release, the number is
// just the row count.
type progressMark struct {
	row    int64
	number int64 // number in the append key; -1 if the rows were skipped because of Config.There
}

// sumBits is the number of bits of a key's number that hold the checksum. That leaves 36 bits for the row count.
const sumBits = 27

func (r *runner) decodeProgressMark(number int64) progressMark {
	if r.sums {
		return progressMark{row: number >> sumBits, number: number}
	}
	return progressMark{row: number, number: number}
}

// progressMarkAfterRow returns the progress mark of a partition that holds the input up to and including row i of chunk c.
func (r *runner) progressMarkAfterRow(c file.Chunk, i int) progressMark {
	sum := uint64(0)
	if r.sums {
		sum = c.Sums[i]
	}
	return r.progressMark(c.First+int64(i)+1, sum)
}

// progressMark returns the mark of a partition that holds the input up to a row. sum is the running hash of the row before, if there is one.
func (r *runner) progressMark(row int64, sum uint64) progressMark {
	if r.sums {
		return markWithSum(row, sum)
	}
	return progressMark{row: row, number: row}
}

func markWithSum(row int64, sum uint64) progressMark {
	return progressMark{row: row, number: row<<sumBits | int64(sum&(1<<sumBits-1))}
}

// findResumePointOfPart determines how much of a part the topic already holds. A part may be there under the identity that its file has
// outside the folder, if the file was moved or an earlier release loaded the folder.
func (r *runner) findResumePointOfPart(ctx context.Context, rs *folder.Rows) error {
	in := r.in
	prefix, settings := in.prefix, in.settings
	if place := r.placeInFolder(rs.Partition()); place != "" {
		prefix, settings = prefix+place, settings+place
	} else if !in.hashed && in.part.Member != "" {
		prefix = fmt.Sprintf("%s/%016x", r.cfg.ID, xxh3.HashString(in.part.Member))
	}
	barePrefix, bareSettings := in.prefix, in.settings
	in.prefix, in.settings = prefix, settings
	err := r.findResumePoint(ctx, rs.File)
	if err == nil && prefix != barePrefix && !r.wasEmpty && r.furthestAppendedInputRow() == 0 {
		asPart, from, sums := *in, r.from, r.sums
		in.prefix, in.settings = barePrefix, bareSettings
		err = r.findResumePoint(ctx, rs.File)
		if r.furthestAppendedInputRow() == 0 || r.prefixes[in.prefix] {
			*in, r.from, r.sums = asPart, from, sums
		}
	}
	r.prefixes[in.prefix] = true
	return err
}

// findResumePoint determines how much of the input the topic already holds. Earlier releases identified an input by its whole
// content or its ID, and used no checksums. An input that they began is resumed in the same way.
func (r *runner) findResumePoint(ctx context.Context, rs file.Rows) error {
	r.sums = false
	prefix := r.in.prefix
	begun, err := r.findStoredProgress(ctx, prefix)
	if begun || err != nil || file.HashThroughFirstRow(rs) == 0 {
		return err
	}
	r.sums = true
	if !r.in.hashed {
		_, err := r.findStoredProgress(ctx, prefix+":rows")
		return err
	}
	if err := r.checkOnlyRowWasWhole(ctx, rs); err != nil {
		return err
	}
	// Different files with the same beginning get consecutive numbers, and are distinguished by their checksums.
	for n := 0; ; n++ {
		begun, err := r.findStoredProgress(ctx, growingFilePrefix(r.in.format, file.HashThroughFirstRow(rs), n, r.in.settings))
		if !begun || err != nil {
			if err == nil && n > 0 && !r.cfg.IsCompared {
				return r.checkSameBeginning()
			}
			return err
		}
		if there, err := r.continuesEarlierRun(); there || err != nil {
			return err
		}
	}
}

// checkSameBeginning refuses a file whose first row, with its time, also begins another file in the topic. Rows without a time are often
// equal by chance, so their file only gets a note.
func (r *runner) checkSameBeginning() error {
	if slices.ContainsFunc(r.info.Schema.Fields(), func(f arrow.Field) bool { return f.Type.ID() == arrow.TIMESTAMP || f.Type.ID() == arrow.DATE32 }) {
		return tidemill.Invalid("%s begins like a file in topic %q and then differs or ends earlier, so its rows may be there already",
			"if it replaces that file, produce it into a new topic; to append all its rows, produce it alone with --id NAME", r.in.name, r.cfg.Topic)
	}
	r.in.options.Warn("the file begins like one in the topic and then differs or ends earlier, so it counts as another file, and all its rows are appended")
	return nil
}

// checkOnlyRowWasWhole returns an error if the topic's only row is the half-written first row of the input. The input's key prefix has
// changed with that row, so no mark would show it.
func (r *runner) checkOnlyRowWasWhole(ctx context.Context, rs file.Rows) error {
	if r.info.Next.Rows() != 1 {
		return nil
	}
	for _, beginning := range file.HashesOfShorterFirstRows(rs) {
		if begun, err := r.findStoredProgress(ctx, growingFilePrefix(r.in.format, beginning, 0, r.in.settings)); err != nil {
			return err
		} else if begun {
			return tidemill.Invalid("the first row of %s was half written when an earlier run stored it as the only row of topic %q",
				"delete the topic (tidemill delete topic "+r.cfg.Topic+") and produce the file again, or give the file an --id if it is another one", r.in.name, r.cfg.Topic)
		}
	}
	return nil
}

// growingFilePrefix returns the key prefix of the n-th file whose first lines have the hash beginning.
func growingFilePrefix(format file.Format, beginning uint64, n int, settings string) string {
	return fmt.Sprintf("%s:from=%016x:%d%s", format, beginning, n, settings)
}

// wasBegunWithPrefixes reports whether rs is a container's log that an earlier run has read with its prefixes, as earlier releases did.
// Its rows had other numbers then, so it can be resumed only in the same way.
func (r *runner) wasBegunWithPrefixes(ctx context.Context, rs file.Rows) (bool, error) {
	if r.topic == nil || !r.in.hashed || !file.DetectedLayoutOf(rs).IsContainerLog() {
		return false, nil
	}
	defer func(prefix string) { r.in.prefix = prefix }(r.in.prefix) // findStoredProgress sets it
	for _, format := range []file.Format{file.GeneralLog, file.AccessLog, file.Logfmt, file.Syslog} {
		if begun, err := r.findStoredProgress(ctx, growingFilePrefix(format, file.HashThroughFirstRow(rs), 0, keyColumnSetting(&r.cfg))); begun || err != nil {
			return begun, err
		}
	}
	return false, nil
}

// continuesEarlierRun reports whether the input file is the one that an earlier run began to append. It rereads the file as far
// as that run got (r.from), and compares the checksums.
func (r *runner) continuesEarlierRun() (bool, error) {
	f, err := r.in.part.Open()
	if err != nil {
		return false, err
	}
	defer f.Close()
	opts := r.in.options
	opts.Bad = func(file.BadRow) error { return nil }
	rs, err := file.OpenRows(r.in.name, f, opts)
	if err != nil {
		return false, err
	}
	defer rs.Close()
	for {
		c, err := rs.Next(4096)
		if errors.Is(err, io.EOF) {
			return r.checkInputNotShorter() == nil, nil
		}
		if err != nil {
			return false, err
		}
		r.seen = c.First + c.Rows.NumRows()
		err = r.verifyRowChecksums(c)
		c.Rows.Release()
		if errors.As(err, new(*otherInputError)) {
			return false, nil
		}
		if err != nil || r.seen >= r.furthestAppendedInputRow() {
			return err == nil, err
		}
	}
}

// furthestAppendedInputRow returns the highest input row count among the marks of all partitions.
func (r *runner) furthestAppendedInputRow() (row int64) {
	for _, m := range r.from {
		row = max(row, m.row)
	}
	return row
}

// verifyRowChecksums returns an error if the rows of c do not match the checksums of the rows that the topic already holds.
func (r *runner) verifyRowChecksums(c file.Chunk) error {
	r.seen = c.First + c.Rows.NumRows()
	if !r.sums {
		return nil
	}
	for _, m := range r.from {
		if i := m.row - 1 - c.First; m.row > 0 && m.number >= 0 && i >= 0 && i < c.Rows.NumRows() && r.progressMarkAfterRow(c, int(i)) != m {
			if err := r.acceptCompletedLine(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// acceptCompletedLine is called if the input does not match the mark m. It returns an otherInputError unless the only difference is
// that the mark's row was half written. The topic then has a wrong row, which cannot be replaced. The run stops, unless the complete
// line can go to Config.DeadLetter or an earlier run has got past it.
func (r *runner) acceptCompletedLine(m progressMark) error {
	if slices.Contains(r.in.completed, m) {
		return nil
	}
	differs := r.differentInputError(fmt.Sprintf("its first %d rows differ", m.row))
	if r.in.pipe {
		return differs
	}
	f, err := r.in.part.Open()
	if err != nil {
		return err
	}
	defer f.Close()
	line, err := file.FindCompletedLine(r.in.name, f, r.in.options, m.row-1, func(sum uint64) bool { return markWithSum(m.row, sum) == m })
	switch {
	case err != nil:
		return err
	case line == nil:
		return differs
	case m.row < r.furthestAppendedInputRow():
	case r.cfg.DeadLetter == nil:
		line.Err.Remedy = fmt.Sprintf("to correct that row, delete the topic (tidemill delete topic %s) and produce its files again; to keep it and add the later rows, run once with --dead-letter FILE", r.cfg.Topic)
		return line.Err
	default:
		r.res.Bad++
		r.in.options.Warn(fmt.Sprintf("line %d: %s; that row stays, and the complete line is a dead letter", line.Err.Place.Line, line.Err.What))
		if err := r.encodeDeadLetter(*line); err != nil {
			return err
		}
	}
	r.in.completed = append(r.in.completed, m)
	return nil
}

// checkSameKeyColumn returns an error if the input was begun under this ID with another key column, because rows would then be
// repeated or lost. It checks that the last row in each partition still belongs there.
func (r *runner) checkSameKeyColumn(deal partitioner, c file.Chunk) error {
	if !r.sums || r.in.hashed { // a content-based key prefix already includes the key column
		return nil
	}
	for p, m := range r.from {
		i := m.row - 1 - c.First
		if m.row == 0 || m.number < 0 || i < 0 || i >= c.Rows.NumRows() {
			continue
		}
		row := c.Rows.NewSlice(i, i+1)
		byPart, _ := deal.partitionRows(row, m.row-1, make([]int64, len(r.from)))
		row.Release()
		if len(byPart[p]) == 0 {
			return tidemill.Invalid("%s is in topic %q under this ID, partitioned by another key", "give the same --key as before, or another ID", r.in.name, r.cfg.Topic)
		}
	}
	return nil
}

// checkInputNotShorter returns an error if the input has ended with fewer rows than the topic already holds from it.
func (r *runner) checkInputNotShorter() error {
	if most := r.furthestAppendedInputRow(); r.sums && r.seen < most && r.from[0].number >= 0 {
		return r.differentInputError(fmt.Sprintf("it ends after %d rows, but the topic has %d of its rows", r.seen, most))
	}
	return nil
}

// otherInputError means that the input is not the one whose rows the topic holds under the same key prefix.
type otherInputError struct{ error }

func (e *otherInputError) Unwrap() error { return e.error }

func (r *runner) differentInputError(why string) error {
	return &otherInputError{tidemill.Invalid("%s is not the input that is in topic %q under this ID: %s", "give it an ID of its own, which appends all its rows", r.in.name, r.cfg.Topic, why)}
}
