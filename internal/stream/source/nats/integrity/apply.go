package integrity

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// applyPlans changes the files. It stores the losses first, and each later step leaves a store in which the next check finds the rest of
// the work. So it may be interrupted.
func applyPlans(plans []plan, q *quarantine) error {
	var losses []Loss
	for _, p := range plans {
		losses = append(losses, p.losses...)
	}
	if err := q.storeLosses(losses); err != nil {
		return err
	}
	for _, p := range plans {
		if err := p.apply(q); err != nil {
			return err
		}
	}
	return nil
}

func (p *plan) apply(q *quarantine) error {
	if !p.hasConfig && p.template == nil {
		return q.move(string(p.stream))
	}
	// The server would believe a damaged list of expiry times, and delete live records.
	if err := removeIfExists(p.stream.Path(storefile.BlocksDir, storefile.ExpiryFile)); err != nil {
		return err
	}
	last := p.lastBlock()
	switch {
	case !p.hasConfig || p.changesMessages():
	case last.damage.Tail > 0: // nobody was told of this write. Cutting it off needs no space, and a full disk is its usual cause
		return os.Truncate(p.stream.BlockPath(last.Number), last.Size()-int64(last.damage.Tail))
	default:
		return nil
	}
	err := errors.Join(os.MkdirAll(p.stream.Path(storefile.BlocksDir), 0o700), removeIfExists(p.stream.Path(storefile.BlocksDir, storefile.IndexFile)))
	if err == nil {
		err = p.writeConfig(q)
	}
	if err != nil {
		return err
	}
	// The newest block comes first, because it gets the copies of the records that the others lose.
	for _, number := range slices.Backward(p.changedBlocks()) {
		if err := p.rewriteBlock(number, q); err != nil {
			return err
		}
	}
	return nil
}

// writeConfig replaces a damaged configuration. It also raises the stream's limit above the new size of its files, because the server
// would delete the oldest messages to meet it.
func (p *plan) writeConfig(q *quarantine) error {
	config, size := p.config, p.bytes()
	for _, messages := range p.insert {
		for _, m := range messages {
			size += int64(len(p.stream.Codec(0).Append(nil, m)))
		}
	}
	if !p.hasConfig {
		config = storefile.Config{Created: time.Now().UTC(), StreamConfig: *p.template}
		if err := errors.Join(q.copy(p.stream.Path(storefile.ConfigFile)), q.copy(p.stream.Path(storefile.ChecksumFile))); err != nil {
			return err
		}
	}
	if config.MaxBytes > 0 && config.MaxBytes < size {
		config.MaxBytes = size
	} else if p.hasConfig {
		return nil
	}
	data, sum, err := p.stream.EncodeConfig(config)
	if err != nil {
		return err
	}
	return errors.Join(atomicfile.WriteFile(p.stream.Path(storefile.ConfigFile), data, 0o600), atomicfile.WriteFile(p.stream.Path(storefile.ChecksumFile), sum, 0o600))
}

// changedBlocks returns the numbers of the blocks that have to be written, in order.
func (p *plan) changedBlocks() []int {
	numbers := slices.Collect(maps.Keys(p.insert))
	if len(p.blocks) == 0 { // a stream without a block counts as damaged
		numbers = append(numbers, 1)
	}
	for _, b := range p.blocks {
		holdsDropped := slices.ContainsFunc(b.runs, func(r run) bool { return p.drops(r.span) })
		if b.damage.Any() || holdsDropped {
			numbers = append(numbers, b.Number)
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// drops reports whether the plan drops a message of s.
func (p *plan) drops(s span) bool {
	return slices.ContainsFunc(p.drop, func(d span) bool { return d.first <= s.last && s.first <= d.last })
}

// rewriteBlock writes a block with its intact messages and the new ones, and keeps the old file in the quarantine.
func (p *plan) rewriteBlock(number int, q *quarantine) error {
	path, codec, insert := p.stream.BlockPath(number), p.stream.Codec(number), p.insert[number]
	var old bytes.Buffer
	if err := readBlock(&old, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var out []byte
	codec.Scan(old.Bytes(), func(m storefile.Message) {
		_, isTombstone := m.Deletes()
		for ; !isTombstone && len(insert) > 0 && insert[0].Seq < m.Seq; insert = insert[1:] {
			insert[0].Time = m.Time // searches by time rely on times that do not fall
			out = codec.Append(out, insert[0])
		}
		if isTombstone || !p.drops(span{m.Seq, m.Seq}) {
			out = codec.Append(out, m)
		}
	})
	for _, m := range insert {
		out = codec.Append(out, m)
	}
	if err := q.copy(path); err != nil {
		return err
	}
	return atomicfile.WriteFile(path, out, 0o600)
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
