package upload

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/graphfile"
)

// Verb is the command that uploads a file in base64-encoded parts. It is used by clients that predate streaming
// uploads.
const Verb = "upload"

// Status is the progress of a graph file's upload.
type Status struct {
	Graph string `json:"graph"` // SHA-256 of the file
	Next  int    `json:"next"`  // number of the next expected part
	Done  bool   `json:"done"`  // whether the file has been verified and stored
}

// partialUploads tracks the graph files that are being uploaded in parts. Parts must arrive in order; a repeated part
// is acknowledged again.
type partialUploads struct {
	mu   sync.Mutex
	open []*partialUpload // unfinished uploads, oldest first
}

type partialUpload struct {
	graph string
	parts int
	next  int
	data  []byte
}

// add adds a part, and returns the number of the next expected part. After the last part it also returns the whole
// file.
func (u *partialUploads) add(graph string, part, parts int, data []byte) (next int, whole []byte, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	at := -1
	for i, o := range u.open {
		if o.graph == graph && o.parts == parts {
			at = i
		}
	}
	if at < 0 {
		if part != 0 {
			return 0, nil, fmt.Errorf("got part %d of graph %s, but expected the first part: %w", part, graph, tidemill.ErrConflict)
		}
		if len(u.open) == maxUploads {
			u.open = append(u.open[:0], u.open[1:]...)
		}
		u.open = append(u.open, &partialUpload{graph: graph, parts: parts})
		at = len(u.open) - 1
	}
	o := u.open[at]
	if part > o.next {
		return o.next, nil, fmt.Errorf("got part %d of graph %s, but expected part %d: %w", part, graph, o.next, tidemill.ErrConflict)
	}
	if part == o.next {
		o.data = append(o.data, data...)
		o.next++
	}
	if o.next < o.parts {
		return o.next, nil, nil
	}
	u.open = append(u.open[:at], u.open[at+1:]...)
	return o.next, o.data, nil
}

// Part receives one part of a graph file. If args has no part, it only reports whether the store has the file. After
// the last part, the file is verified and stored.
func (d *Desk) Part(ctx context.Context, args map[string]string) (Status, error) {
	st := Status{Graph: args["graph"]}
	has, err := d.Has(ctx, st.Graph)
	if err != nil || has || args["part"] == "" {
		st.Done = has
		return st, err
	}
	part, err1 := strconv.Atoi(args["part"])
	parts, err2 := strconv.Atoi(args["parts"])
	data, err3 := base64.StdEncoding.DecodeString(args["data"])
	if err := errors.Join(err1, err2, err3); err != nil {
		return st, tidemill.Invalid("malformed part of a graph file: %v", "send part, parts and data in base64", err)
	}
	if part < 0 || parts < 1 || parts > maxParts || part >= parts || len(data) > PartBytes || len(data) != PartBytes && part < parts-1 {
		return st, tidemill.Invalid("invalid part %d of %d with %d bytes", fmt.Sprintf("send up to %d parts of %d bytes; only the last may be shorter", maxParts, PartBytes), part, parts, len(data))
	}
	next, whole, err := d.partial.add(st.Graph, part, parts, data)
	st.Next = next
	if err != nil || whole == nil {
		return st, err
	}
	if err := d.verifyAndStore(ctx, st.Graph, args["file"], whole); err != nil {
		return st, err
	}
	st.Done = true
	return st, nil
}

// Caller sends a command and decodes its answer.
type Caller func(ctx context.Context, verb string, args map[string]string, answer any) error

// Send uploads a graph file to a trainer, unless the store already has it. It returns the file's SHA-256, by which a
// submission refers to it. file is the name to use in error messages.
func Send(ctx context.Context, do Caller, data []byte, file string) (graph string, err error) {
	if len(data) > graphfile.MaxBytes {
		return "", &tidemill.InputError{Place: tidemill.Place{File: file}, What: fmt.Sprintf("the graph file is too large: %d bytes", len(data)), Remedy: fmt.Sprintf("the limit is %d bytes", graphfile.MaxBytes)}
	}
	sum := sha256.Sum256(data)
	graph = hex.EncodeToString(sum[:])
	var st Status
	if err := do(ctx, Verb, map[string]string{"graph": graph}, &st); err != nil || st.Done {
		return graph, err
	}
	parts := max(1, (len(data)+PartBytes-1)/PartBytes)
	for k, again := 0, 0; k < parts; k++ {
		err := do(ctx, Verb, map[string]string{
			"graph": graph, "file": file, "part": strconv.Itoa(k), "parts": strconv.Itoa(parts),
			"data": base64.StdEncoding.EncodeToString(data[k*PartBytes : min(len(data), (k+1)*PartBytes)]),
		}, &st)
		switch {
		case errors.Is(err, tidemill.ErrConflict) && again < 3: // another trainer has become the leader, so restart the upload
			k, again = -1, again+1
		case err != nil:
			return "", err
		case st.Done:
			return graph, nil
		}
	}
	return "", fmt.Errorf("graph file %s was sent, but the trainer does not have it: %w", file, tidemill.ErrUnavailable)
}
