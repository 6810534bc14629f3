package file

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/tidemill/tidemill"
)

// decompress returns r, decompressed if it begins with the signature of gzip, zstd or zip. For a workbook it returns a
// sheet as CSV. Other compression formats are refused.
func decompress(name string, r io.Reader, opts *Options) (io.Reader, error) {
	if opts.Plain {
		return r, nil
	}
	br := bufio.NewReaderSize(r, 64<<10)
	head, err := br.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(head) < 2 || head[0] != 0x1f || head[1] != 0x8b {
		switch {
		case readerHasPrefix(br, "\x28\xb5\x2f\xfd"):
			return unzstd(name, br)
		case readerHasPrefix(br, "PK\x03\x04"), readerHasPrefix(br, "PK\x05\x06"):
			return unzip(name, br, opts)
		}
		if err := rejectUnsupportedFormat(name, br); err != nil {
			return nil, err
		}
		return br, nil
	}
	z, err := gzip.NewReader(br)
	if err != nil {
		return nil, damagedArchiveError(name, "gzip", err)
	}
	return &decompressor{name: name, kind: "gzip", r: z}, nil
}

// unsupportedFormats lists the signatures of compressed and binary formats that are not supported. The first few bytes
// of some signatures can also begin a text file.
var unsupportedFormats = []struct{ magic, what, remedy string }{
	{"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "an Excel workbook from before 2007, or one with a password", "save it as .xlsx without a password, or export the sheet as csv"},
	{"\xfd7zXZ\x00", "xz data", "decompress it with xz -d"},
	{"BZh91AY&SY", "bzip2 data", "decompress it with bzip2 -d"},
	{"\x04\x22\x4d\x18", "lz4 data", "decompress it with lz4 -d"},
}

// rejectUnsupportedFormat returns an error if br begins with the signature of an unsupported format.
func rejectUnsupportedFormat(name string, br *bufio.Reader) error {
	for _, p := range unsupportedFormats {
		if readerHasPrefix(br, p.magic) {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the file is " + p.what, Remedy: p.remedy + "; gzip, zstd and zip are read directly"}
		}
	}
	return nil
}

// readerHasPrefix reports whether br starts with the given bytes. It reads no more bytes than needed, because a pipe may deliver
// the rest much later.
func readerHasPrefix(br *bufio.Reader, with string) bool {
	for n := 2; n <= len(with); n++ {
		if head, err := br.Peek(n); err != nil || string(head) != with[:n] {
			return false
		}
	}
	return true
}

func emptyFileError(name string) error {
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the file is empty"}
}

// randomAccessReader returns random access to the contents of r. It uses r itself if r is seekable and uncompressed, and
// otherwise reads the contents into memory.
func randomAccessReader(name string, r io.Reader, opts *Options) (io.ReaderAt, int64, error) {
	if f, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	}); ok {
		size, err := f.Seek(0, io.SeekEnd)
		if err == nil {
			head := make([]byte, 4)
			n, _ := f.ReadAt(head, 0)
			if n < 4 || string(head[:2]) != "\x1f\x8b" && string(head) != "\x28\xb5\x2f\xfd" && string(head) != "PK\x03\x04" {
				if size == 0 {
					return nil, 0, emptyFileError(name)
				}
				return f, size, nil
			}
			if _, err := f.Seek(0, io.SeekStart); err != nil {
				return nil, 0, fmt.Errorf("read %s: %w", name, err)
			}
		}
	}
	in, err := decompress(name, r, opts)
	if err != nil {
		return nil, 0, err
	}
	b, err := io.ReadAll(io.LimitReader(in, opts.MaxMemory+1))
	if err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", name, err)
	}
	if int64(len(b)) > opts.MaxMemory {
		return nil, 0, &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("the file has more than %d bytes, and is compressed or not seekable", opts.MaxMemory), Remedy: "give it uncompressed, as a file"}
	}
	if len(b) == 0 {
		return nil, 0, emptyFileError(name)
	}
	return bytes.NewReader(b), int64(len(b)), nil
}

// lineReader reads UTF-8 text line by line.
type lineReader struct {
	r    *bufio.Reader
	long []byte // buffer for a line that is longer than r's buffer
	line int    // number of the last line read, from 1
	max  int

	pipe   *pipeReader   // the source of r, if isIdleSince is to detect its pauses
	wait   time.Duration // length of such a pause
	waited time.Duration // total time that isIdleSince has waited

	wrapping wrapping   // the prefixes that next removes
	timeKey  timeKey    // the member of JSON or logfmt that gets the time of a prefix
	wrapped  []byte     // the last line with its prefix, or the text of its parts if it was split
	prefix   linePrefix // the prefix of the last line
	parts    [2][]byte  // the beginnings of the split lines of stdout and stderr
}

// isIdleSince waits for more text. It reports true instead once the waits add up to a pause, counted from an earlier value of l.waited.
func (l *lineReader) isIdleSince(waited time.Duration) bool {
	if l.pipe == nil || l.r.Buffered() > 0 {
		return false
	}
	began := time.Now()
	_, _, late := l.pipe.readWithTimeout(nil, time.After(waited+l.wait-l.waited))
	l.waited += time.Since(began)
	return late
}

// drained reports whether reading the next line that is not blank may block.
func (l *lineReader) drained() bool {
	if l.wrapping == (wrapping{}) {
		return l.r.Buffered() == 0
	}
	buffered, _ := l.r.Peek(l.r.Buffered())
	line, _, isWhole := bytes.Cut(buffered, []byte("\n"))
	prefix, text := l.wrapping.cut(line)
	return !isWhole || prefix.partial || len(bytes.TrimSpace(text)) == 0
}

func (l *lineReader) close() {
	if l.pipe != nil {
		l.pipe.Close()
	}
}

var errTooLong = errors.New("line too long")

func newLineReader(r io.Reader, limit int) *lineReader {
	l := &lineReader{r: bufio.NewReaderSize(r, 256<<10), max: limit}
	if mark, _ := l.r.Peek(3); bytes.Equal(mark, []byte("\xEF\xBB\xBF")) {
		l.r.Discard(3) //nolint:errcheck // the bytes were peeked
	}
	return l
}

// lineReaderForText returns a line reader for a text in memory.
func lineReaderForText(text []byte, limit int) *lineReader {
	return &lineReader{r: bufio.NewReaderSize(bytes.NewReader(text), min(256<<10, len(text)+16)), max: limit}
}

// next returns the next line with its line ending, valid until the next call, or io.EOF. For a line longer than max
// bytes, it returns errTooLong and only the beginning of the line.
func (l *lineReader) next() ([]byte, error) {
	if l.wrapping != (wrapping{}) {
		return l.nextUnwrapped()
	}
	return l.nextInFile()
}

// keptOfLongLine is the number of bytes that are returned of a line that is too long.
const keptOfLongLine = 200

// nextInFile is next for the lines as they are in the file.
func (l *lineReader) nextInFile() ([]byte, error) {
	b, err := l.r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		l.long = append(l.long[:0], b...)
		for errors.Is(err, bufio.ErrBufferFull) {
			b, err = l.r.ReadSlice('\n')
			if len(l.long) <= l.max {
				l.long = append(l.long, b...)
			}
		}
		b = l.long
	}
	if err != nil && err != io.EOF {
		return nil, err
	}
	if len(b) == 0 {
		return nil, io.EOF
	}
	l.line++
	if b[0] == 0xEF && l.line > 1 { // a byte-order mark inside the file comes from concatenating files
		b = bytes.TrimPrefix(b, []byte("\xEF\xBB\xBF"))
	}
	if len(b) > l.max {
		return b[:min(len(b), keptOfLongLine)], errTooLong
	}
	return b, nil
}

// unread pushes text back to be read again. line is the number of the line that it begins in.
func (l *lineReader) unread(text io.Reader, line int) {
	l.r = bufio.NewReaderSize(io.MultiReader(text, l.r), l.r.Size())
	l.line = line - 1
}

// statIfRegularFile returns the properties of the file that r reads, or nil unless r reads a regular file.
func statIfRegularFile(r io.Reader) fs.FileInfo {
	f, ok := r.(interface{ Stat() (fs.FileInfo, error) })
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return info
}

// trimLineEnding removes a trailing line ending.
func trimLineEnding(b []byte) []byte {
	if n := len(b); n > 0 && b[n-1] == '\n' {
		b = b[:n-1]
	}
	if n := len(b); n > 0 && b[n-1] == '\r' {
		b = b[:n-1]
	}
	return b
}
