package produce

import (
	"cmp"
	"io"
	"math"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

// Config holds the settings of Run. Topic and one of Table, Files and Stdin are required.
type Config struct {
	Topic string
	// The parts of Table are read one after the other. If it is settled, a new topic gets its whole schema at once. Files is short for the
	// table of these files. If there is neither, Stdin is read.
	Table *folder.Table
	Files []string
	Stdin io.Reader
	// Read holds the options for parsing the input: format, header, schema and types. Run sets Read.Bad itself.
	Read file.Options
	// Partitions is the number of partitions if the topic has to be created. 0 means 1 for a new topic, and accepts any
	// number for an existing one.
	Partitions int
	// KeyColumn, if set, sends rows with equal values in that column to the same partition, by hash. Without it, row i
	// goes to partition i mod P. P is the topic's number of partitions when the input was begun, even if a later run
	// resumes the input after the topic has grown.
	KeyColumn string
	// ID identifies the input, so that a later run with the same ID and input resumes where this one ended. If it is
	// "", each file is identified by a hash of its content and of the settings that number its rows. The same bytes are
	// then produced once per topic, whatever the file's name.
	//
	// Set an ID to produce the same bytes again, or to resume a file that has grown. Stdin requires an ID. With an ID,
	// the i-th file is identified as ID/i, so the files must keep their order. A part of a folder is identified by the ID
	// and its path in the folder.
	ID string
	// The field There is the number of leading input rows that the caller knows to be in the topic already, however
	// they got there. They are skipped. It applies only to a topic with one partition.
	There int64
	// IsCompared is true if the caller has compared the input with the topic, so that the rows after There are new. Otherwise a file
	// that begins like an earlier one and then differs may be refused.
	IsCompared bool
	// The field As is a file whose rows Stdin supplies in full, but in another order. A later run then treats that
	// file as already produced.
	As *folder.Part
	// IsAtHand is true if the rows of Stdin never have to be waited for, so that they may be collected into large appends.
	IsAtHand bool
	// Rate limits the rows per second; 0 means as fast as the stream accepts them.
	Rate float64
	// Flush is the longest time that a row waits to be batched with others when Rate is set; 0 means 100 ms.
	Flush time.Duration
	// BatchRows bounds the rows of one append; 0 means 4096. On a topic of several partitions, an append has at most
	// source.MaxWriteRows.
	BatchRows int
	// BatchBytes limits the estimated size of one append; 0 means 512 KiB, which every stream driver accepts.
	BatchBytes int
	// DeadLetter receives malformed rows as JSON lines, and reading continues. After a crash a few may be written
	// twice, but none is lost. If it is nil, a malformed row ends the run, except that a line of a log is skipped.
	DeadLetter io.Writer
	// Timeout is how long an append may wait for a stream that does not answer, before the run ends with
	// tidemill.ErrUnavailable; 0 means as long as the context lasts.
	Timeout time.Duration
	// Waiting, if set, is called in a separate goroutine when an append has waited for three seconds.
	Waiting func()
	// Warn, if set, is called for each setting of a file whose detection was ambiguous, and for skipped lines.
	Warn func(file, what string)
	// Progress, when given, is called after each append and at the end, from Run's goroutine.
	Progress func(Progress)

	hasBatchLimit bool // true if the caller has set BatchRows, which a segment would exceed
}

// Progress reports how far a Run has got. The row counts cover all files.
type Progress struct {
	File    string // name of the file being read; "" for Stdin
	Rows    int64  // number of rows appended by this run
	Skipped int64  // number of rows skipped because the topic already had them
	Bad     int64  // number of malformed rows
	Read    int64  // number of bytes of File read so far; 0 if unknown
	Size    int64  // size of File in bytes; 0 if unknown
}

// Result reports what a Run did, even if it failed.
type Result struct {
	Topic   string       `json:"topic"`
	Rows    int64        `json:"rows"`    // number of rows appended by this run
	Skipped int64        `json:"skipped"` // number of rows skipped because the topic already had them
	Bad     int64        `json:"bad"`     // number of malformed rows, which were skipped or passed to DeadLetter
	Appends int64        `json:"appends"`
	Next    tidemill.Cut `json:"next,omitempty"` // offset after this run's last row in each partition; 0 if it appended none there
}

// ReadOptions returns the options with which Run reads a file, apart from its callbacks.
func (c *Config) ReadOptions() file.Options {
	opts := c.Read
	opts.Sums, opts.Empty, opts.AddColumns = true, true, true
	opts.Widen, opts.Key = opts.Schema == nil && len(opts.Types) == 0, c.KeyColumn
	return opts
}

func (c *Config) validate() error {
	if err := c.checkAndSetDefaults(); err != nil {
		return err
	}
	if len(c.Files) > 0 {
		c.Table = folder.OfFiles(c.Files...)
	}
	switch {
	case c.Table == nil && c.Stdin == nil:
		return tidemill.Invalid("nothing to produce", "name a file, or - for the standard input")
	case c.Table != nil && c.Stdin != nil:
		return tidemill.Invalid("files and standard input cannot be combined", "give one or the other")
	case c.Stdin != nil && c.ID == "":
		return tidemill.Invalid("the standard input needs an ID, so that a later run can resume it", "give an ID")
	case len(c.ID) > 512 || strings.ContainsAny(c.ID, "\x00\r\n"):
		return tidemill.Invalid("the ID is too long or spans lines", "use up to 512 bytes in one line")
	}
	return nil
}

// checkAndSetDefaults validates the topic and the limits, and fills in their defaults.
func (c *Config) checkAndSetDefaults() error {
	if err := source.CheckNameWithMaxLength("topic", c.Topic, source.MaxKafkaNameLength); err != nil {
		return err
	}
	if err := source.CheckPartitionCount(c.Topic, c.Partitions); err != nil {
		return err
	}
	switch {
	case c.Rate < 0 || math.IsNaN(c.Rate) || math.IsInf(c.Rate, 0):
		return tidemill.Invalid("a rate of %v rows per second is invalid", "use a positive rate, or 0 for no limit", c.Rate)
	case c.BatchRows < 0 || c.BatchBytes < 0 || c.Flush < 0 || c.Timeout < 0:
		return tidemill.Invalid("a limit is negative", "use 0 for the default")
	}
	c.hasBatchLimit = c.BatchRows > 0
	c.BatchRows = cmp.Or(c.BatchRows, 4096)
	c.BatchBytes = cmp.Or(c.BatchBytes, 512<<10)
	c.Flush = cmp.Or(c.Flush, 100*time.Millisecond)
	return nil
}
