package file

import (
	"bytes"
	"io"
	"slices"
	"time"
)

// maxSampleBytes limits the size of the sample used to detect a file's dialect and schema.
const maxSampleBytes = 16 << 20

// rowTerminator returns the byte that usually ends a row in the sample's format.
func rowTerminator(format Format, sample []byte) byte {
	if format == JSONL && isNotJSONLines(sample) {
		return '}'
	}
	return '\n'
}

// readSample extends sample from r until it has the given number of lines, and reports whether it reached the end of
// the input. If r reads from a pipe, the argument wait limits the time spent waiting for more once there are minLines
// lines.
func readSample(r io.Reader, sample []byte, format Format, minLines, lines int, wait time.Duration) (all []byte, whole bool, err error) {
	var fires <-chan time.Time
	live, _ := r.(*pipeReader)
	end := []byte{rowTerminator(format, sample)}
	for have := bytes.Count(sample, end); have < lines && len(sample) <= maxSampleBytes; {
		if live != nil && fires == nil && have >= minLines {
			t := time.NewTimer(wait)
			defer t.Stop()
			fires = t.C
		}
		if cap(sample)-len(sample) < 64<<10 {
			more := len(sample) // doubling copies less than append's own growth
			if live == nil && len(sample) >= 1<<20 {
				more = max(more/4, min(len(sample)/max(1, have)*lines*9/8, maxSampleBytes)-len(sample)) // as the lines so far suggest
			}
			sample = slices.Grow(sample, more+64<<10)
		}
		free := sample[len(sample) : len(sample)+(64<<10)]
		var n int
		if live != nil {
			var late bool
			if n, err, late = live.readWithTimeout(free, fires); late {
				return sample, false, nil
			}
		} else {
			n, err = r.Read(free)
		}
		if len(sample) == 0 {
			end[0] = rowTerminator(format, free[:n])
		}
		have += bytes.Count(free[:n], end)
		sample = sample[:len(sample)+n]
		if err == io.EOF {
			return sample, true, nil
		}
		if err != nil {
			return nil, false, err
		}
	}
	return sample, false, nil
}
