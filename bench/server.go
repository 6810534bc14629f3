package bench

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	pb "github.com/tidemill/tidemill/serving/servingpb"
)

// fixedAnswerServer answers every prediction request with a fixed result.
type fixedAnswerServer struct {
	pb.UnimplementedGRPCInferenceServiceServer
}

// startFixedAnswerServer starts a plain grpc-go server as a baseline for comparison. Calling stop shuts it down.
func startFixedAnswerServer() (addr string, stop func(), err error) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, fmt.Errorf("cannot start the bare gRPC server: %w: %w", tidemill.ErrUnavailable, err)
	}
	srv := grpc.NewServer()
	pb.RegisterGRPCInferenceServiceServer(srv, fixedAnswerServer{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(lis) // Serve returns when the server is stopped
	}()
	return lis.Addr().String(), func() {
		srv.Stop()
		<-done
	}, nil
}

// ModelInfer returns a prediction of zero for one row.
func (fixedAnswerServer) ModelInfer(_ context.Context, in *pb.ModelInferRequest) (*pb.ModelInferResponse, error) {
	return &pb.ModelInferResponse{
		ModelName: in.GetModelName(), ModelVersion: "1",
		Outputs:           []*pb.ModelInferResponse_InferOutputTensor{{Name: "prediction", Datatype: "FP32", Shape: []int64{1}}},
		RawOutputContents: [][]byte{make([]byte, 4)},
	}, nil
}
