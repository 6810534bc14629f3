package produce

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A file that grows between runs has each row in the topic once. A different file with the same beginning is appended
// in full.
func TestGrown(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := mem.New(mem.Config{})
		defer s.Close()
		cfg := Config{Topic: "t", Partitions: rapid.IntRange(1, 4).Draw(rt, "partitions"), BatchRows: rapid.IntRange(1, 50).Draw(rt, "batch")}
		n := 0
		for _, more := range rapid.SliceOfN(rapid.IntRange(0, 200), 1, 4).Draw(rt, "growth") {
			if n += more; n == 0 {
				continue
			}
			cfg.Files = []string{write(t, "log.csv", numbered(n))}
			res, err := Run(t.Context(), s, cfg)
			if err != nil || res.Rows != int64(more) || res.Skipped != int64(n-more) {
				rt.Fatalf("%d rows, %d of them new: %+v, %v", n, more, res, err)
			}
			once(t, ids(t, s, "t"), n)
		}
		if n < 2 {
			return
		}
		other := strings.Replace(numbered(n), "\n1,", "\n1000,", 1) // this file differs only in its second row
		cfg.Files = []string{write(t, "other.csv", other)}
		for _, want := range []int64{int64(n), 0} {
			if res, err := Run(t.Context(), s, cfg); err != nil || res.Rows != want {
				rt.Fatalf("another file of %d rows: %+v, %v", n, res, err)
			}
		}
	})
}

// Different rows under an ID that is already in use are refused, not skipped.
func TestAnotherPipe(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	run := func(text string) (Result, error) {
		return Run(t.Context(), s, Config{Topic: "t", Stdin: strings.NewReader(text), ID: "live", Read: file.Options{Format: file.CSV}})
	}
	if res, err := run(numbered(100)); err != nil || res.Rows != 100 {
		t.Fatalf("%+v %v", res, err)
	}
	for _, text := range []string{strings.Replace(numbered(150), "\n7,", "\n1007,", 1), numbered(40)} {
		if res, err := run(text); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "give it an ID of its own") || res.Rows != 0 {
			t.Errorf("%+v %v", res, err)
		}
	}
	if res, err := run(numbered(130)); err != nil || res.Rows != 30 {
		t.Errorf("%+v %v", res, err)
	}
}

// Rows that earlier releases appended, with keys that have no checksum, are recognized and skipped.
func TestEarlierKeys(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	path := write(t, "a.csv", numbered(30))
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	in := &input{name: path, format: file.CSV, file: f}
	if err := errors.Join(in.setKeyPrefixAndSize(&Config{}), in.addContentHashToKeyPrefix()); err != nil {
		t.Fatal(err)
	}
	rs, err := file.OpenRows(path, f, file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	top, err := s.Create(t.Context(), "t", 1, rs.Schema())
	if err != nil {
		t.Fatal(err)
	}
	c, err := rs.Next(20)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Rows.Release()
	if _, err := top.Append(t.Context(), 0, c.Rows, in.prefix+"/20"); err != nil {
		t.Fatal(err)
	}
	if res, err := Run(t.Context(), s, Config{Topic: "t", Files: []string{path}}); err != nil || res.Rows != 10 || res.Skipped != 20 {
		t.Errorf("%+v %v", res, err)
	}
	once(t, ids(t, s, "t"), 30)
}

// away is a stream that has stopped answering.
type away struct{ source.Stream }

type awayTopic struct{ source.Topic }

func (s away) Open(ctx context.Context, name string) (source.Topic, error) {
	t, err := s.Stream.Open(ctx, name)
	return awayTopic{t}, err
}

func (awayTopic) Append(ctx context.Context, _ int, _ arrow.RecordBatch, _ string) (tidemill.Range, error) {
	<-ctx.Done()
	return tidemill.Range{}, ctx.Err()
}

func TestTimeout(t *testing.T) {
	path := write(t, "a.csv", numbered(3))
	synctest.Test(t, func(t *testing.T) {
		s := mem.New(mem.Config{})
		defer s.Close()
		if _, err := s.Create(t.Context(), "t", 1, numberedSchema); err != nil {
			t.Fatal(err)
		}
		told := 0
		began := time.Now()
		_, err := Run(t.Context(), away{s}, Config{Topic: "t", Files: []string{path}, Timeout: time.Minute, Waiting: func() { told++ }})
		if !errors.Is(err, tidemill.ErrUnavailable) || !strings.Contains(err.Error(), "has not answered for 1m0s") || time.Since(began) != time.Minute || told != 1 {
			t.Errorf("%v after %v, told %d times", err, time.Since(began), told)
		}
	})
}

// A log is the same input whether its format is detected or named, also after it has grown and been rotated.
func TestSameLog(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	const (
		first    = "Mar  2 10:00:00 a sshd[1]: Failed password for root from 192.0.2.1 port 1 ssh2\n"
		repeated = "Mar  2 10:00:09 a sshd[1]: message repeated 3 times: [ Failed password for root from 192.0.2.1 port 1 ssh2]\n"
	)
	for i, c := range []struct {
		cfg  Config
		rows int64
	}{
		{Config{Files: []string{write(t, "auth.log", first)}}, 1},
		{Config{Files: []string{write(t, "auth.log", first+repeated)}, Read: file.Options{Format: file.Syslog}}, 3},
		{Config{Files: []string{write(t, "auth.log.1", first+repeated)}}, 0},
		{Config{Stdin: strings.NewReader(first + repeated), ID: "pipe"}, 4},
	} {
		c.cfg.Topic = "t"
		if res, err := Run(t.Context(), s, c.cfg); err != nil || res.Rows != c.rows {
			t.Errorf("run %d: %+v, %v; want %d rows", i, res, err, c.rows)
		}
	}
}

// A log may gain keys and have bad lines, and its last message may grow between two runs.
func TestLogThatChanges(t *testing.T) {
	s := mem.New(mem.Config{})
	const head = "2024-05-01 10:00:00 ERROR failed\n"
	late := strings.Repeat("level=info took=5ms\n", 1500) + "panic: no pairs\nlevel=error took=2s err=refused\n"
	for i, c := range []struct {
		cfg       Config
		rows, bad int64
	}{
		{Config{Topic: "keys", Stdin: strings.NewReader(late), ID: "first"}, 1501, 1},
		{Config{Topic: "keys", Stdin: strings.NewReader(late), ID: "second"}, 1501, 1},
		{Config{Topic: "lines", Files: []string{write(t, "app.log", head)}}, 1, 0},
		{Config{Topic: "lines", Files: []string{write(t, "app.log.1", head+"\tat Main\n"+head)}}, 1, 0},
	} {
		if res, err := Run(t.Context(), s, c.cfg); err != nil || res.Rows != c.rows || res.Bad != c.bad {
			t.Errorf("run %d: %+v, %v; want %d rows and %d bad ones", i, res, err, c.rows, c.bad)
		}
	}
}
