package modelctl

import (
	"context"
	"errors"
	"os"
	"slices"

	"gocloud.dev/blob"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/remoteblob"
)

// Exported is the result of export.
type Exported struct {
	Model   string   `json:"model"`
	Version int64    `json:"version"`
	File    string   `json:"file"`
	Bytes   int64    `json:"bytes"`
	Probes  bool     `json:"probes"`
	Windows []string `json:"windows,omitempty"`
}

// ExportOptions selects a version and the file to write it to.
type ExportOptions struct {
	Model    string // MODEL, MODEL@V or MODEL@LABEL
	Path     string
	Target   connect.Target
	Store    string // URL of the object store; empty to read it through the node
	NoProbes bool   // whether to leave out the synthetic probe rows
}

// Export writes a version to one self-contained file.
func Export(ctx context.Context, o ExportOptions) (*Exported, error) {
	c, err := o.Target.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	out, err := export(ctx, c, &o)
	if wire := (*rpc.Error)(nil); errors.As(err, &wire) && wire.Code == codes.Unimplemented {
		return nil, tidemill.Invalid("the node at %s does not host the object store", "name the node that does with --server, or the bucket with --store", c.Addr)
	}
	return out, c.AddHintIfUnreachable(ctx, err)
}

func export(ctx context.Context, c *connect.Cluster, f *ExportOptions) (*Exported, error) {
	model, version, err := parse.ModelVersionRef(f.Model)
	if err != nil {
		return nil, err
	}
	var store *blob.Bucket
	if f.Store == "" {
		store = remoteblob.Open(c.Conn)
	} else if store, err = snapshot.OpenBucketWithAccess(ctx, f.Store, snapshot.ReadAccess); err != nil {
		return nil, err
	}
	defer store.Close()
	m, err := exported.FindManifest(ctx, store, model, version)
	if err != nil {
		return nil, err
	}
	if f.NoProbes {
		exported.DropProbeRows(m)
	}
	size, err := exported.WriteFile(ctx, f.Path, store, m)
	out := describeExport(m, f.Path)
	out.Bytes = size
	return out, err
}

// describeExport describes the file at path, apart from its size. m is the manifest of its version.
func describeExport(m *snapshot.VersionManifest, path string) *Exported {
	out := &Exported{Model: m.Version.Model, Version: m.Version.Number, File: path}
	out.Probes = slices.ContainsFunc(m.Blobs, func(b snapshot.Blob) bool { return b.Kind == snapshot.KindProbes })
	for _, column := range windowed.Columns(&m.Spec) {
		if column.Expr == "" {
			out.Windows = append(out.Windows, column.Name)
		}
	}
	return out
}

// InspectExported verifies the exported model at path, and describes it.
func InspectExported(ctx context.Context, path string) (*Exported, error) {
	f, err := exported.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	out := describeExport(f.VersionManifest, path)
	out.Bytes = info.Size()
	return out, nil
}
