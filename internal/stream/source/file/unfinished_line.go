package file

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"
)

// This file handles the last line of a file that a program is still writing. The text alone seldom tells such a line from the last
// line of a finished file without a final line ending, so the main evidence is the writer.

// settleTime is how long a file without a final line ending must be unchanged before it counts as finished.
const settleTime = time.Second

// finishedSize returns the number of bytes of the named file that can be read without meeting a half-written line. info describes
// the file when it was opened. The call may wait for settleTime.
func finishedSize(name string, info fs.FileInfo, maxLine int) (int64, error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	tail := make([]byte, min(info.Size(), int64(maxLine)))
	from := info.Size() - int64(len(tail))
	if _, err := f.ReadAt(tail, from); err != nil {
		return 0, err
	}
	end := bytes.LastIndexAny(tail, "\r\n") + 1
	if end > 0 && end < len(tail) && tail[end] == 0 && (from+int64(end))%2 == 1 { // the second byte of a line ending in UTF-16
		end++
	}
	if end == len(tail) || end == 0 || (!isOpenForWriting(name) && !isFreshAndCutShort(tail, info) && staysUnchanged(f, info)) {
		return info.Size(), nil
	}
	return from + int64(end), nil
}

// isFreshAndCutShort reports whether a file has changed within a minute, and its last value is shorter than that of each of the 1,000
// lines before. In a finished file with lines in any order, the chance of that is below 0.1 %. tail is the end of the file.
func isFreshAndCutShort(tail []byte, info fs.FileInfo) bool {
	const compared = 1000
	lastValue := func(line []byte) []byte { return line[bytes.LastIndexAny(line, ",;|\t ")+1:] }
	lines := bytes.FieldsFunc(tail, func(r rune) bool { return r == '\r' || r == '\n' })
	if time.Since(info.ModTime()) > time.Minute || len(lines) <= compared {
		return false
	}
	value := lastValue(lines[len(lines)-1])
	isClosed := len(value) > 0 && bytes.ContainsAny(value[len(value)-1:], `"]}`)
	return !isClosed && !slices.ContainsFunc(lines[len(lines)-1-compared:len(lines)-1], func(line []byte) bool { return len(lastValue(line)) <= len(value) })
}

// staysUnchanged reports whether f is still as info describes it, settleTime after its last change.
func staysUnchanged(f *os.File, info fs.FileInfo) bool {
	<-time.After(min(settleTime, settleTime-time.Since(info.ModTime())))
	now, err := f.Stat()
	return err == nil && isFileUnchanged(info, now)
}

// isOpenForWriting reports whether a process has the named file open for writing. It sees only the processes whose files Linux shows
// to this user.
func isOpenForWriting(name string) bool {
	path, err := filepath.Abs(name)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return false
	}
	links, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); target != path {
			continue
		}
		if info, err := os.Lstat(link); err == nil && info.Mode()&0o200 != 0 { // the link's mode is that of the descriptor
			return true
		}
	}
	return false
}

// maxCompletedLine is the length up to which FindCompletedLine tries the beginnings of a line. Its work grows with the square.
const maxCompletedLine = 64 << 10

// FindCompletedLine finds out whether the row with the given index was shorter when an earlier reader computed its Chunk.Sums, and
// all rows before it were the same. isSum recognizes that sum. The result is the row as it is now, or nil.
func FindCompletedLine(name string, r io.Reader, opts Options, index int64, isSum func(uint64) bool) (found *BadRow, err error) {
	opts.Sums, opts.Spool, opts.Warn, opts.Bad = true, nil, nil, func(BadRow) error { return nil }
	rs, err := OpenRows(name, r, opts)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	t, ok := rs.(*textFileRows)
	if !ok {
		return nil, nil
	}
	t.ahead.from = nil // only the sequential parser knows the line of each record
	t.beforeHash = func(record []byte) {
		for n := 1; t.index == index && found == nil && n < min(len(record), maxCompletedLine); n++ {
			if isSum(xxh3.HashSeed(record[:n], t.sum)) {
				raw, line := t.sc.record()
				cut := recordError{what: "the line was half written when an earlier run stored it as " + quoteEnd(record[:n])}
				found = &BadRow{Index: index, Err: cut.toInputError(name, raw, line), Raw: bytes.Clone(raw)}
			}
		}
	}
	for t.index <= index {
		c, err := t.Next(4096)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		c.Rows.Release()
	}
	return found, nil
}

// HashesOfShorterFirstRows returns the results that HashThroughFirstRow had while the first row was half written, for its first
// kilobyte.
func HashesOfShorterFirstRows(rs Rows) (all []uint64) {
	text := bytes.TrimSuffix(DetectedLayoutOf(rs).firstLines, []byte("\n"))
	row := bytes.LastIndexByte(text, '\n') + 1
	for n := row + 1; n < min(len(text), row+1024); n++ {
		all = append(all, xxh3.Hash(append(text[:n:n], '\n')))
	}
	return all
}

// quoteEnd quotes the last bytes of a line for a message.
func quoteEnd(line []byte) string {
	const most = 60
	if len(line) > most {
		return "…" + strconv.Quote(string(line[len(line)-most:]))
	}
	return strconv.Quote(string(line))
}
