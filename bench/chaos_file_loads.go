package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file is the third producer of Chaos. It loads a growing copy of the counting job's file into a topic of its own, in steps that
// are large enough for segments. Most of its commands are killed at a random moment.

const (
	loadedTopic      = "loaded" // name of the topic, and of the job that trains on it
	loadEvery        = 2 * time.Second
	loadStepBytes    = 1 << 20
	loadKilledWithin = 400 * time.Millisecond // longest life of a command that is killed
)

// fileLoader produces a file whenever it has grown.
type fileLoader struct {
	fleet      *fleet
	path       string
	partitions int
	done       chan error // receives the result once the file is complete
}

// startFileLoads lets the file grow during the faults. It adds the job that reads the topic to the companions.
func (c *chaosRun) startFileLoads(ctx context.Context) error {
	text, err := os.ReadFile(c.file)
	if err != nil {
		return err
	}
	lines := slices.Collect(strings.Lines(string(text)))
	perStep := max(1, c.rows/max(1, int(c.cfg.Lasts/loadEvery)))
	padding := "," + strings.Repeat("x", min(loadStepBytes/perStep, 100_000)) + "\n"
	l := &fileLoader{fleet: c.fleet, path: filepath.Join(c.cfg.Dir, "loaded.csv"), partitions: 1 + int(c.cfg.Seed%2), done: make(chan error, 1)}
	out, err := os.Create(l.path)
	if err != nil {
		return err
	}
	c.fileLoads = l
	c.companions = append(c.companions, extraChaosJob{
		name: loadedTopic, statement: fmt.Sprintf("CREATE MODEL %s WITH (architecture.kind = 'logistic') AS SELECT key, liked AS label FROM %[1]s", loadedTopic),
	})
	go func() {
		defer out.Close()
		r := rand.New(rand.NewPCG(c.cfg.Seed, 4))
		_, err := out.WriteString(strings.Replace(lines[0], "\n", ",padding\n", 1))
		isFirst := true
		for step := range slices.Chunk(lines[1:], perStep) {
			if err == nil {
				_, err = out.WriteString(strings.ReplaceAll(strings.Join(step, ""), "\n", padding))
			}
			due := time.Now().Add(loadEvery)
			if !isFirst { // the job waits for the first rows
				_ = l.produce(ctx, time.Duration(r.Int64N(int64(loadKilledWithin)))) // it is meant to fail
			}
			isFirst = l.produce(ctx, 2*loadEvery) != nil && isFirst // the next step has these rows too
			retry.Sleep(ctx, time.Until(due))
		}
		l.done <- err
	}()
	return nil
}

// produce runs the command, and kills it after the given time.
func (l *fileLoader) produce(ctx context.Context, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	_, err := l.fleet.runCommand(ctx, "produce", loadedTopic, l.path, "--partitions", fmt.Sprint(l.partitions),
		"--data-dir", l.fleet.streamDir(), "--stream-url", l.fleet.streamURL())
	return err
}

// finish waits until the file is complete, and produces it until that succeeds.
func (l *fileLoader) finish(ctx context.Context) error {
	select {
	case err := <-l.done:
		if err != nil {
			return err
		}
	case <-ctx.Done():
		return fmt.Errorf("the growing file was not completed: %w", ctx.Err())
	}
	for {
		err := l.produce(ctx, time.Minute)
		if err == nil || !retry.Sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}
