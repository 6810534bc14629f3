package input

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

// A tableLog describes a format whose folder keeps replaced and deleted rows, and a log that says which rows are current.
type tableLog struct {
	format string
	folder string // the name of the log's folder within the table's
	file   string // a pattern that a file in that folder matches
	export string // how to write the current rows to a folder
}

var tableLogs = []tableLog{
	{"Delta", "_delta_log", "*", `in Python, pyarrow.dataset.write_dataset(deltalake.DeltaTable(TABLE).to_pyarrow_dataset(), FOLDER, format="parquet")`},
	{"Iceberg", "metadata", "*.metadata.json*", `in Python, pyarrow.dataset.write_dataset(catalog.load_table(TABLE).scan().to_arrow_batch_reader(), FOLDER, format="parquet")`},
	{"Hudi", ".hoodie", "*", `in Spark, spark.read.format("hudi").load(TABLE).write.parquet(FOLDER)`},
}

func isTableLogName(name string) bool {
	return slices.ContainsFunc(tableLogs, func(l tableLog) bool { return l.folder == name })
}

// refusal returns the error for a table in the format.
func (l tableLog) refusal(table string) error {
	return &tidemill.InputError{
		Place:  tidemill.Place{File: table},
		What:   "this is a table in the format " + l.format + ", whose files also hold rows that were replaced or deleted",
		Remedy: "export its current rows, and name that folder: " + l.export,
	}
}

// files returns the pattern of the log's files below the table's folder.
func (l tableLog) files() []string { return []string{l.folder, l.file} }

// checkNoTableLog refuses a folder that has a table's log.
func checkNoTableLog(dir string) error {
	for _, l := range tableLogs {
		entries, _ := os.ReadDir(filepath.Join(dir, l.folder))
		if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return matches(l.files(), []string{l.folder, e.Name()}) }) {
			return l.refusal(dir)
		}
	}
	return nil
}

// mayLieInTable reports whether a folder of this name may hold a share of a table whose root is further up.
func mayLieInTable(name string) bool { return folder.IsPartitionName(name) || name == "data" }

// checkNoTableLogAbove refuses a folder that is a table with a log, or a partition of one.
func (f *finder) checkNoTableLogAbove(dir string) error {
	if f.checked == nil {
		f.checked = map[string]bool{}
	}
	for dir = filepath.Clean(dir); !f.checked[dir]; dir = filepath.Dir(dir) {
		f.checked[dir] = true
		if err := checkNoTableLog(dir); err != nil || !mayLieInTable(filepath.Base(dir)) {
			return err
		}
	}
	return nil
}
