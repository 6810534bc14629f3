package file

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
)

// A later pass detects the layout again only if its options could change it. It has the warnings of the first pass, also those of late rows.
func TestLayoutIsDetectedOnce(t *testing.T) {
	var text strings.Builder
	text.WriteString("item,n\n")
	for i := range 100 {
		fmt.Fprintf(&text, "a%d,2\n", i)
	}
	for name, last := range map[string]string{"rows that are kept": "Total,200\n", "a bad row": "b,x\n"} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "t.csv")
			if err := os.WriteFile(path, []byte(text.String()+last), 0o644); err != nil {
				t.Fatal(err)
			}
			spool := new(ParsedRowSpool)
			defer spool.Close()
			read := func(opts Options) *textFileRows {
				f, err := os.Open(path)
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				opts.Spool, opts.InferRows, opts.Bad = spool, 10, func(BadRow) error { return nil }
				rs, err := OpenRows(path, f, opts)
				if err != nil {
					t.Fatal(err)
				}
				defer rs.Close()
				transcript(rs, 1000, new([]string))
				return rs.(*textFileRows)
			}
			first := read(Options{})
			var known Options
			known.AddTopicTypes(first.schema)
			for _, opts := range []Options{known, {}} {
				if again := read(opts); again.hasDetected || !again.schema.Equal(first.schema) || !slices.Equal(again.decision.Warnings, first.decision.Warnings) {
					t.Errorf("a later pass has %+v, and the first %+v", again.decision, first.decision)
				}
			}
			for _, opts := range []Options{{Types: map[string]arrow.DataType{"n": arrow.BinaryTypes.String}}, {}, {NoHeader: true}} {
				if !read(opts).hasDetected {
					t.Errorf("%+v: the layout of other options is used", opts)
				}
			}
		})
	}
}
