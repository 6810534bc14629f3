package modelctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/trainer/control"
)

// ImportOptions describes a model file to import.
type ImportOptions struct {
	control.Import
	Target connect.Target
	Path   string // path of the model file
	// CheckPath names a file of rows together with the predictions that the model's own library made for them. If it is
	// empty, the import is not checked against such predictions.
	CheckPath string
	Parquet   file.Opener
	Console   display.Console
}

// Import uploads a model file, and creates a version from it.
func Import(ctx context.Context, opts ImportOptions) (control.Imported, error) {
	o, path := &opts.Import, opts.Path
	data, err := input.ReadForeignModel(path)
	if err != nil {
		return control.Imported{}, err
	}
	if err := modelkind.CheckReadableModel(data); err != nil { // reject an unreadable file before uploading it
		return control.Imported{}, fmt.Errorf("%s: %w", path, err)
	}
	c, err := opts.Target.Connect()
	if err != nil {
		return control.Imported{}, err
	}
	defer c.Close()
	sums, err := jobctl.UploadModels(ctx, c, []jobfile.Model{{Name: o.File, Data: data}})
	if err != nil {
		return control.Imported{}, err
	}
	o.Sum = sums[o.File]
	if opts.CheckPath != "" {
		if o.Check, err = encodeImportCheckRows(ctx, c, &opts); err != nil {
			return control.Imported{}, err
		}
	}
	return connect.CallWithRetry(ctx, c, func(ctx context.Context) (control.Imported, error) { return c.Jobs.Import(ctx, o) })
}

// checkedRows is the number of rows that are read from the file of --check.
const checkedRows = 1000

// encodeImportCheckRows encodes the first rows of a file. The model's inputs get the types that they have in the topic.
func encodeImportCheckRows(ctx context.Context, c *connect.Cluster, imp *ImportOptions) ([]byte, error) {
	o, name := &imp.Import, imp.CheckPath
	preview, err := connect.CallWithRetry(ctx, c, func(ctx context.Context) (control.ImportPreview, error) { return c.Jobs.PreviewImport(ctx, o, "") })
	if err != nil {
		return nil, err
	}
	topic, err := predict.DecodeRows(preview.Rows)
	if err != nil {
		return nil, err
	}
	defer topic.Release()
	opts := file.Options{Parquet: imp.Parquet, Names: colname.ListFromSchema(topic.Schema()), Types: map[string]arrow.DataType{}}
	for _, j := range preview.Joins {
		// The types of integer columns are left to inference, because pandas writes 7 as 7.0 in a column with missing
		// values.
		if f, _ := colname.Field(topic.Schema(), j.Column); f.Type != nil && !arrow.IsInteger(f.Type.ID()) {
			opts.Types[f.Name] = f.Type
		}
	}
	in, err := os.Open(name)
	if err != nil {
		return nil, input.WrapFileError(name, err)
	}
	defer in.Close()
	rows, err := input.OpenRows(imp.Console, name, in, opts)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	chunk, err := rows.Next(checkedRows)
	if errors.Is(err, io.EOF) {
		return nil, tidemill.Invalid("%s has no rows", "give some hundred rows with the library's predictions", name)
	}
	if err != nil {
		return nil, err
	}
	defer chunk.Rows.Release()
	return predict.EncodeRows(chunk.Rows)
}
