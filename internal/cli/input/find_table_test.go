package input

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gocloud.dev/blob"
	"gocloud.dev/blob/fileblob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

const csvText = "a,b\n1,2\n"

// writeFiles writes files below a new working directory. An entry is NAME, which gets csvText, or NAME:TEXT.
func writeFiles(t *testing.T, entries ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for _, entry := range entries {
		name, text, hasText := strings.Cut(entry, ":")
		if !hasText {
			text = csvText
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// describe returns the names of parts without prefix, each with the format that its content has shown.
func describe(parts []folder.Part, prefix string) string {
	var names []string
	for _, p := range parts {
		names = append(names, strings.TrimSuffix(strings.TrimPrefix(p.Name, prefix)+":"+string(p.Format), ":"))
	}
	return strings.Join(names, " ")
}

// findInBucket is like FindTable, with the working directory as a bucket.
func findInBucket(t *testing.T, key string) (string, error) {
	t.Helper()
	var f finder
	defer func() { (&Table{downloads: f.downloads}).Close() }()
	err := f.addObjects(t.Context(), "s3://b", key, func(_ context.Context, dir string) (*blob.Bucket, error) {
		b, err := fileblob.OpenBucket(".", nil)
		if err != nil || dir == "." {
			return b, err
		}
		return blob.PrefixedBucket(b, dir+"/"), nil
	})
	sortParts(f.parts)
	for _, p := range f.parts {
		got, _ := os.ReadFile(p.Copy)
		if want, _ := os.ReadFile(strings.TrimPrefix(p.Name, "s3://b/")); len(got) == 0 || string(got) != string(want) {
			t.Errorf("the copy of %s holds %q", p.Name, got)
		}
	}
	return describe(f.parts, "s3://b/"), err
}

// A folder has the same parts on a disk and in a bucket.
func TestPartsOfAFolder(t *testing.T) {
	for name, c := range map[string]struct {
		files       []string
		given, want string // want begins with "!" for a refusal
	}{
		"hidden":           {[]string{"t/b.csv", "t/a.csv", "t/sub/c.jsonl.gz", "t/_SUCCESS", "t/.x.csv", "t/_tmp/x.csv", "t/~$b.xlsx", "t/e.csv:"}, "t", "t/a.csv t/b.csv t/sub/c.jsonl.gz"},
		"side files":       {[]string{"t/a.csv", "t/README", "t/manifest.json", "t/a.csv.bak", "t/t.job.yaml", "t/notes.txt:some prose"}, "t", "t/a.csv"},
		"natural order":    {[]string{"t/day=10/p.csv", "t/day=2/p-10.csv", "t/day=2/p-9.csv", "t/day=2-x/p.csv"}, "t", "t/day=2/p-9.csv t/day=2/p-10.csv t/day=2-x/p.csv t/day=10/p.csv"},
		"by content":       {[]string{"t/000000_0:PAR1", "t/b.parquet.gzip:PAR1", "t/c:ARROW1"}, "t", "t/000000_0:parquet t/b.parquet.gzip:parquet t/c:arrow"},
		"like another":     {[]string{"t/a.csv", "t/b.txt", "t/c.csv.1", "t/part-3:5,6\n7,8\n"}, "t", "t/a.csv t/b.txt:csv t/c.csv.1:csv t/part-3:csv"},
		"logs":             {[]string{"t/auth.log", "t/auth.log.1"}, "t", "t/auth.log t/auth.log.1"},
		"bare header":      {[]string{"t/part-0.csv:a,b\n", "t/part-1.csv"}, "t", "t/part-1.csv"},
		"underscores":      {[]string{"_t/_k=1/a.csv"}, "_t", "_t/_k=1/a.csv"},
		"one file":         {[]string{"t/a.csv", "t/a.csv2"}, "t/a.csv", "t/a.csv"},
		"pattern":          {[]string{"t/d-10.csv", "t/d-2.csv", "t/e.csv"}, "t/d-*.csv", "t/d-2.csv t/d-10.csv"},
		"all":              {[]string{"t/a.csv", "t/_SUCCESS:", "t/README.md"}, "t/*", "t/a.csv"},
		"hidden match":     {[]string{"t/k=1/a.csv", "t/_temporary/a.csv"}, "t/*/*.csv", "t/k=1/a.csv"},
		"any depth":        {[]string{"t/a.csv", "t/x/y/b.csv", "t/x/c.tsv"}, "t/**/*.csv", "t/a.csv t/x/y/b.csv"},
		"no match":         {[]string{"t/a.csv"}, "t/*.parquet", "!"},
		"Avro":             {[]string{"t/a.csv", "t/b.avro:Obj\x01"}, "t", "!Avro"},
		"Delta":            {[]string{"t/a.csv", "t/_delta_log/0.json"}, "t", "!Delta"},
		"Delta below":      {[]string{"t/u/a.csv", "t/u/_delta_log/0.json"}, "t", "!Delta"},
		"Delta partition":  {[]string{"t/k=1/a.csv", "t/_delta_log/0.json"}, "t/k=1", "!Delta"},
		"Delta by pattern": {[]string{"t/k=1/a.csv", "t/_delta_log/0.json"}, "t/*/*.csv", "!Delta"},
		"Iceberg":          {[]string{"t/data/a.csv", "t/metadata/v1.metadata.json"}, "t/data", "!Iceberg"},
		"no Iceberg":       {[]string{"t/metadata/a.csv"}, "t", "t/metadata/a.csv"},
		"Hudi":             {[]string{"t/a.csv", "t/.hoodie/hoodie.properties"}, "t", "!Hudi"},
	} {
		t.Run(name, func(t *testing.T) {
			writeFiles(t, c.files...)
			check := func(place, got string, err error) {
				if what, isRefusal := strings.CutPrefix(c.want, "!"); isRefusal {
					if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), what) || strings.Contains(err.Error(), "tidemill-bucket") {
						t.Errorf("%s: got %q, %v; want a refusal with %q", place, got, err, what)
					}
				} else if got != c.want || err != nil {
					t.Errorf("%s: got %q, %v; want %q", place, got, err, c.want)
				}
			}
			var got string
			table, err := FindTable(t.Context(), c.given)
			if err == nil {
				got = describe(table.Parts, "")
			}
			check("on a disk", got, err)
			got, err = findInBucket(t, c.given)
			check("in a bucket", got, err)
		})
	}
}

func TestLinkedFoldersAreFollowedOnce(t *testing.T) {
	writeFiles(t, "t/a.csv", "elsewhere/b.csv")
	if err := errors.Join(os.Symlink("../elsewhere", "t/link"), os.Symlink(".", "t/loop")); err != nil {
		t.Fatal(err)
	}
	table, err := FindTable(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	if got := describe(table.Parts, ""); got != "t/a.csv t/link/b.csv" {
		t.Error(got)
	}
}

// Names that a shell has put in the order of text get their natural order. Any other order is the user's.
func TestOrderOfArguments(t *testing.T) {
	writeFiles(t, "p-1.csv", "p-10.csv", "p-2.csv", "_SUCCESS:")
	for given, want := range map[string]string{
		"_SUCCESS p-1.csv p-10.csv p-2.csv": "p-1.csv p-2.csv p-10.csv",
		"p-10.csv p-1.csv p-2.csv":          "p-1.csv p-2.csv p-10.csv",
		"p-2.csv p-10.csv p-1.csv":          "p-2.csv p-10.csv p-1.csv",
	} {
		table, err := FindTable(t.Context(), strings.Fields(given)...)
		if err != nil {
			t.Fatal(err)
		}
		if got := describe(table.Parts, ""); got != want {
			t.Errorf("%s: got %s", given, got)
		}
	}
}

func TestNaturalOrder(t *testing.T) {
	want := []string{"a", "a/1", "a-1", "a01b", "a2", "a10", "a" + strings.Repeat("9", 30), "b"}
	got := slices.Clone(want)
	slices.Reverse(got)
	slices.SortFunc(got, compareNaturally)
	if !slices.Equal(got, want) {
		t.Error(got)
	}
}

// A listing has at most 1,000 objects a page. TIDEMILL_TEST_S3 names a server, which needs a program with the tag cloud.
func TestFolderOnAnS3Server(t *testing.T) {
	endpoint := os.Getenv("TIDEMILL_TEST_S3")
	if endpoint == "" {
		t.Skip("TIDEMILL_TEST_S3 names no server; .ci/run stores and make full-s3 start one")
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "k")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	const parts = 1100
	address := "s3://" + cmp.Or(os.Getenv("TIDEMILL_TEST_S3_BUCKET"), "chaos") + "/lake"
	b, err := snapshot.OpenBucket(t.Context(), address+"?endpoint="+endpoint)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	key := func(i int) string { return fmt.Sprintf("day=%d/city=a%%2Fb c/part-%d.csv", i/100, i%100) }
	var uploads errgroup.Group
	uploads.SetLimit(concurrentDownloads)
	for i := range parts {
		uploads.Go(func() error { return b.WriteAll(t.Context(), key(i), fmt.Appendf(nil, "id\n%d\n", i), nil) })
	}
	if err := uploads.Wait(); err != nil {
		t.Fatal(err)
	}
	table, err := FindTable(t.Context(), address+"/?endpoint="+endpoint)
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	if len(table.Parts) != parts {
		t.Fatalf("%d parts", len(table.Parts))
	}
	for i, p := range table.Parts {
		if text, _ := os.ReadFile(p.Copy); p.Name != address+"/"+key(i) || string(text) != fmt.Sprintf("id\n%d\n", i) {
			t.Fatalf("part %d is %s, with %q", i, p.Name, text)
		}
	}
	one, err := FindTable(t.Context(), address+"/"+key(7)+"?endpoint="+endpoint)
	if err != nil {
		t.Fatal(err)
	}
	one.Close()
	if _, err := os.Stat(one.Parts[0].Copy); len(one.Parts) != 1 || err == nil {
		t.Errorf("one object gives %d parts, and its copy is not deleted", len(one.Parts))
	}
}
