package oipclient

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/serving/servingpb"
)

// replica is a fake server. It answers each request with the next entry of versions, and with the request's number as
// the prediction.
type replica struct {
	grpc.ClientConnInterface
	versions []int64
	asked    []string
	renewals atomic.Int64
}

func (r *replica) Invoke(_ context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	if _, ok := request.(*servingpb.ModelMetadataRequest); ok {
		r.renewals.Add(1)
		reply.(*servingpb.ModelMetadataResponse).Parameters = map[string]*servingpb.InferParameter{
			"version": {ParameterChoice: &servingpb.InferParameter_Int64Param{Int64Param: r.versions[0]}},
		}
		return nil
	}
	resp := reply.(*servingpb.ModelInferResponse)
	resp.ModelVersion = strconv.FormatInt(r.versions[len(r.asked)], 10)
	r.asked = append(r.asked, request.(*servingpb.ModelInferRequest).ModelVersion)
	resp.Outputs = []*servingpb.ModelInferResponse_InferOutputTensor{{Datatype: "FP32"}}
	resp.RawOutputContents = [][]byte{slices.Repeat(binary.LittleEndian.AppendUint32(nil, math.Float32bits(float32(len(r.asked)))), requestRows)}
	return nil
}

func TestPinned(t *testing.T) {
	rows := array.NewRecordBatch(arrow.NewSchema(nil, nil), nil, 2*requestRows)
	for name, test := range map[string]struct {
		replica *replica
		asked   []string
		last    float32 // expected last prediction; 0 means that an error is expected
	}{
		"a held version":          {&replica{versions: []int64{7, 7}}, []string{"hold:7", "hold:7"}, 2},
		"a constant":              {&replica{versions: []int64{0, 0}}, []string{"hold:0"}, 1},
		"another version answers": {&replica{versions: []int64{7, 8}}, []string{"hold:7", "hold:7"}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, err := New(test.replica).PinVersion(t.Context(), "m", "")
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			<-time.After(time.Minute)
			if n := test.replica.renewals.Load(); n < 60 {
				t.Errorf("%s: %d renewals in a minute", name, n)
			}
			a, err := p.Predict(t.Context(), rows)
			if !slices.Equal(test.replica.asked, test.asked) {
				t.Errorf("%s: requests name %q, want %q", name, test.replica.asked, test.asked)
			}
			if test.last == 0 && !errors.Is(err, tidemill.ErrConflict) || test.last != 0 && (err != nil || a.Predictions[2*requestRows-1] != test.last) {
				t.Errorf("%s: %d predictions, %v", name, len(a.Predictions), err)
			}
		})
	}
}

// Long texts make requests shorter, so that none exceeds the size that a replica accepts.
func TestRequestsAreLimitedInRowsAndBytes(t *testing.T) {
	for _, c := range []struct {
		model     ModelMetadata
		textBytes int
		want      int // rows of the first request
	}{
		{ModelMetadata{MaxRows: 4096}, 10, 1024},
		{ModelMetadata{MaxRows: 100}, 10, 100},
		{ModelMetadata{MaxRows: 4096, Wants: []Input{{List: true}}}, 10, 256},
		{ModelMetadata{MaxRows: 4096}, 30_000, 256},
	} {
		b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "text", Type: arrow.BinaryTypes.String}}, nil))
		b.Field(0).(*array.StringBuilder).AppendValues(slices.Repeat([]string{strings.Repeat("x", c.textBytes)}, 1500), nil)
		requests, sent := (&PinnedVersion{ModelMetadata: c.model}).splitIntoRequests(b.NewRecordBatch()), int64(0)
		for _, r := range requests {
			sent += r.NumRows()
		}
		if first := int(requests[0].NumRows()); first != c.want || sent != 1500 {
			t.Errorf("%+v: the first request has %d rows, and all have %d", c, first, sent)
		}
	}
}
