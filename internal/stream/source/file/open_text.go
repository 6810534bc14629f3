package file

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
)

// openText returns the rows of a text file. It skips the detection if the Spool has the file's layout, and does not read the file at all
// if the Spool has its rows too.
func openText(name string, r io.Reader, opts Options) (_ Rows, err error) {
	info := statIfRegularFile(r)
	opts.file = newRegularFile(r, info)
	opts.Sums = opts.Sums || opts.Spool != nil
	t := &textFileRows{name: name, opts: opts, info: info, mayWait: info == nil, decision: opts.Spool.layoutOf(name, info, &opts)}
	if d := t.decision; d != nil {
		if t.spooling = opts.Spool.newReaderState(name, info, t.spoolCacheKey(), opts.Mem); t.spooling.replay != nil {
			t.schema = t.spooling.replay.settings.schema
			return t, nil
		}
	}
	defer func() {
		if err != nil && t.live != nil {
			t.live.Close()
		}
	}()
	in, err := t.openInput(r)
	if err != nil {
		return nil, err
	}
	if err := t.startLines(in); err != nil {
		return nil, err
	}
	d := t.decision
	t.spooling = t.opts.Spool.newReaderState(name, info, t.spoolCacheKey(), opts.Mem)
	needsEarlierLines := d.list || d.joinsLines() || d.Format == Zeek || d.IsContainerLog()
	if info != nil && t.sheet == nil && !needsEarlierLines {
		t.ahead.from = newParallelParser(t)
	}
	return t, nil
}

// openInput returns the decompressed text from its start, and detects its layout unless that is known.
func (t *textFileRows) openInput(r io.Reader) (io.Reader, error) {
	opts := &t.opts
	in, err := decompress(t.name, r, opts)
	if err != nil {
		return nil, err
	}
	t.sheet, _ = in.(Sheet)
	opts.sheet = t.sheet
	t.skipsBadBytes = opts.Encoding != "" && t.sheet == nil
	unfinished := false
	if _, uncompressed := in.(*bufio.Reader); opts.Growing && t.info != nil && uncompressed {
		size, err := finishedSize(t.name, t.info, opts.MaxLine)
		if err != nil {
			return nil, wrapReadError(t.name, err)
		}
		in, unfinished = io.LimitReader(in, size), size < t.info.Size()
	}
	if opts.Wait > 0 {
		t.live = newPipeReader(in)
		in = t.live
	}
	if t.hasDetected = t.decision == nil; t.hasDetected {
		if in, err = t.detect(in); err != nil {
			return nil, err
		}
	}
	if unfinished {
		t.decision.Warnings = append(t.decision.Warnings, "a program is still writing the last line, so it is left for the next run")
		opts.Spool = nil // the same bytes have one more row once the writer has ended
	}
	return in, nil
}

// detect sets t.decision from the beginning of in, and returns a reader of all that in had.
func (t *textFileRows) detect(in io.Reader) (_ io.Reader, err error) {
	opts := t.opts
	if t.sheet != nil {
		opts.Encoding = "" // a workbook states its own encoding
	}
	var (
		sample []byte
		whole  bool
	)
	least := 2 // minimum number of lines needed for detection: a header and a row
	if opts.NoHeader || (opts.Format != CSV && opts.Format != TSV) {
		least = 1
	}
	for lines := opts.InferRows + 50; ; lines *= 8 { // allow for extra lines above the table
		if sample, whole, err = readSample(in, sample, opts.Format, least, lines, opts.Wait); err != nil {
			return nil, wrapReadError(t.name, err)
		}
		if t.decision, err = DetectFormat(t.name, sample, whole, opts); err == nil {
			break
		}
		short, isShort := errors.AsType[*sampleTooShortError](err)
		if !isShort {
			return nil, err
		}
		if whole || len(sample) > maxSampleBytes {
			return nil, short.err
		}
		least = bytes.Count(sample, []byte{rowTerminator(opts.Format, sample)}) + 1
	}
	if t.sheet != nil {
		d := t.decision
		d.Sheet, d.Warnings = t.sheet.Name(), slices.Concat(t.sheet.Notices(), d.Warnings)
	}
	if whole {
		return bytes.NewReader(sample), nil
	}
	t.skipsBadBytes = t.skipsBadBytes || (t.live != nil && t.info == nil)
	return io.MultiReader(bytes.NewReader(sample), in), nil
}

// startLines begins to read the lines of in, up to the first row.
func (t *textFileRows) startLines(in io.Reader) error {
	d := t.decision
	d.warn = t.opts.Warn
	in = d.charset.reader(in)
	if d.joinsLines() && t.live != nil { // a row waits for its further lines, but not for the next row
		decoded := newPipeReader(in)
		t.lines = newLineReader(decoded, t.opts.MaxLine)
		t.lines.pipe, t.lines.wait = decoded, t.opts.Wait
	} else {
		t.lines = newLineReader(in, t.opts.MaxLine)
	}
	err := t.begin()
	if err != nil {
		t.lines.close()
	}
	return err
}

// joinsLines reports whether a row of the log may have further lines.
func (d *DetectedLayout) joinsLines() bool { return d.Format == Syslog || d.Format == GeneralLog }
