package file

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

// regular is a reader that claims to read a regular file.
type regular struct{ io.Reader }

func (regular) Stat() (fs.FileInfo, error) { return os.Stat("parallel_parse_test.go") }

// transcript returns everything that a caller can learn from rs: each row with its index, types and running hash, and
// the error that ends them. events holds the bad rows, which rs adds to it.
func transcript(rs Rows, limit int, events *[]string) []string {
	for {
		c, err := rs.Next(limit)
		if err != nil {
			return append(*events, err.Error())
		}
		for i := range int(c.Rows.NumRows()) {
			line := fmt.Sprint(c.First+int64(i), " ", types(c.Rows.Schema()), " ", c.Sums[i])
			for _, col := range c.Rows.Columns() {
				line += fmt.Sprintf(" %t %q", col.IsNull(i), col.ValueStr(i))
			}
			*events = append(*events, line)
		}
		c.Rows.Release()
	}
}

// parseBothWays compares the sequential parser with blocks of the given number of lines.
func parseBothWays(t interface{ Fatalf(string, ...any) }, open func() io.Reader, opts Options, skipBad bool, lines, limit int) {
	var got [2][]string
	for way := range got {
		var events []string
		opts.Sums, opts.Widen, opts.InferRows, opts.MaxLine = true, true, 3, 200
		if skipBad {
			opts.Bad = func(b BadRow) error {
				events = append(events, fmt.Sprintf("bad %d %v %q", b.Index, b.Err, b.Raw))
				return nil
			}
		}
		rs, err := OpenRows("rows", regular{open()}, opts)
		if err != nil {
			return
		}
		text := rs.(*textFileRows)
		if b, ok := text.ahead.from.(*parallelParser); ok && way == 1 {
			b.lines, b.parsers = lines, 3
		} else {
			text.ahead.close()
		}
		got[way] = transcript(rs, limit, &events)
		rs.Close()
	}
	if !slices.Equal(got[0], got[1]) {
		t.Fatalf("one parser:\n%s\nblocks of %d lines:\n%s", strings.Join(got[0], "\n"), lines, strings.Join(got[1], "\n"))
	}
}

func TestBlocksEqualOneParser(t *testing.T) {
	csv := []string{
		"1,x,true\n", "22,,false\r\n", "3,\"a,b\",\n", "4,\"two\nlines\",true\n", "5,\"say \"\"hi\"\"\n\n\",true\n", "6,5\" wide,true\n", "\n", "# remark\n",
		"n,s,b\n", "\xEF\xBB\xBF7,mark,true\n", ",,\n", "8.5,widens,true\n", "x,bad,true\n", "9,short\n", "10,\"open,true\n", "11,\xff,true\n",
		"12," + strings.Repeat("long", 60) + ",true\n", "13,no line end,true",
	}
	jsonl := []string{`{"n":1,"s":"x"}` + "\n", `{"s":"\u00e4","n":null}` + "\r\n", "\n", "null\n", `{"n":1.5}` + "\n", `{"n":` + "\n", `{"new":1}` + "\n", `{"n":2}`}
	mem := checked(t)
	rapid.Check(t, func(t *rapid.T) {
		format, text, parts := CSV, "n,s,b\n1,\"x\",true\n2,y,false\n3,z,true\n", csv
		if rapid.IntRange(0, 3).Draw(t, "json") == 0 {
			format, text, parts = JSONL, strings.Repeat(jsonl[0], 3), jsonl
		}
		parts = parts[:rapid.IntRange(1, len(parts)).Draw(t, "kinds")] // the later kinds end the parsing in blocks
		text += strings.Join(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 60).Draw(t, "lines"), "")
		open := func() io.Reader { return strings.NewReader(text) }
		parseBothWays(t, open, Options{Format: format, Mem: mem}, rapid.Bool().Draw(t, "skip"), rapid.IntRange(1, 9).Draw(t, "block"), rapid.IntRange(1, 20).Draw(t, "limit"))
	})
}

func FuzzBlocks(f *testing.F) {
	f.Add([]byte("a,b\n1,\"x\ny\"\n2,z\n3,w\n,\n4.5,\"\n5,v\n"), uint8(0), uint8(1))
	f.Add([]byte("{\"a\":1}\n{\"a\":2}\n{\"a\":3}\n{\"a\":\"x\"}\n"), uint8(2), uint8(0))
	f.Add([]byte("1 2:3\n0 1:1\n1\n-1 x\n"), uint8(3), uint8(2))
	f.Add([]byte("1 |n a:1\n-1 |n a:2 b\n1 |n b\n1 |m c\n"), uint8(4), uint8(0))
	f.Fuzz(func(t *testing.T, text []byte, format, lines uint8) {
		opts := Options{Format: []Format{CSV, TSV, JSONL, LibSVM, VW}[format%5], Plain: true}
		parseBothWays(t, func() io.Reader { return bytes.NewReader(text) }, opts, lines < 128, 1+int(lines%4), 3)
	})
}

// A read error and a line that exceeds a block reach the caller as they do without blocks.
func TestBlocksHandOverWhatTheyCannotCut(t *testing.T) {
	rows := "n,s\n" + strings.Repeat("1,"+strings.Repeat("x", 98)+"\n", 3000)
	failing := func() io.Reader {
		return io.MultiReader(strings.NewReader(rows+"2,"), iotest.ErrReader(errors.New("disk error")))
	}
	parseBothWays(t, failing, Options{Format: CSV}, false, 70, 1)
	long := func() io.Reader { return strings.NewReader(rows + strings.Repeat("y", 3*blockBytes) + "\n3,z\n") }
	parseBothWays(t, long, Options{Format: CSV}, true, 70, 100)
}

// Quoted line ends do not stop the parsing in blocks, and chunks have the size that the caller asks for.
func TestBlocksParseARegularFileToItsEnd(t *testing.T) {
	const n, limit = 3 * blockLines, 5000
	rs, err := OpenRows("a.csv", regular{strings.NewReader("n,s\n" + strings.Repeat("1,\"a\nb\nc\"\n", n))}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	for at := int64(0); at < n; at += limit {
		c, err := rs.Next(limit)
		if err != nil || c.First != at || c.Rows.NumRows() != min(limit, n-at) {
			t.Fatalf("the chunk at row %d: %+v, %v", at, c, err)
		}
		c.Rows.Release()
	}
	if _, line := rs.(*textFileRows).sc.record(); line > 1 && line <= 3*n+1 {
		t.Errorf("the sequential parser has read line %d", line)
	}
}
