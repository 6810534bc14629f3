package serving

import (
	"context"
	"maps"
	"strings"

	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // registers gzip, so that clients may compress their messages
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/tidemill/tidemill/internal/net/rpc"
)

// meteredRegistrar registers gRPC services so that their messages count towards the server's memory budget for requests.
type meteredRegistrar struct{ *grpc.Server }

func (c meteredRegistrar) RegisterService(d *grpc.ServiceDesc, impl any) {
	c.Server.RegisterService(rpc.MemoryMeteredService(d), impl)
}

// authorizedHealthServer answers about the service "model/NAME" only to callers that may probe that model.
type authorizedHealthServer struct {
	healthpb.HealthServer
	s *Server
}

func (h authorizedHealthServer) authorize(ctx context.Context, service string) error {
	if model, ok := strings.CutPrefix(service, "model/"); ok {
		return h.s.authorize(ctx, Probe, model)
	}
	return nil
}

// Check implements healthpb.HealthServer.
func (h authorizedHealthServer) Check(ctx context.Context, m *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if err := h.authorize(ctx, m.GetService()); err != nil {
		return nil, err
	}
	return h.HealthServer.Check(ctx, m)
}

// Watch implements healthpb.HealthServer.
func (h authorizedHealthServer) Watch(m *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	if err := h.authorize(stream.Context(), m.GetService()); err != nil {
		return err
	}
	return h.HealthServer.Watch(m, stream)
}

// List implements healthpb.HealthServer.
func (h authorizedHealthServer) List(ctx context.Context, m *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	list, err := h.HealthServer.List(ctx, m)
	maps.DeleteFunc(list.GetStatuses(), func(service string, _ *healthpb.HealthCheckResponse) bool { return h.authorize(ctx, service) != nil })
	return list, err
}

// Common returns the services shared by all protocols: the gRPC health service and, unless Config.NoReflection is set,
// reflection.
func (s *Server) Common() Protocol {
	p := Protocol{Methods: Methods(&healthpb.Health_ServiceDesc, Probe)}
	p.Register = func(g *grpc.Server) {
		healthpb.RegisterHealthServer(meteredRegistrar{g}, authorizedHealthServer{s.health, s})
		if !s.cfg.NoReflection {
			reflection.Register(meteredRegistrar{g})
		}
	}
	for _, version := range []string{"v1", "v1alpha"} {
		p.Methods["/grpc.reflection."+version+".ServerReflection/ServerReflectionInfo"] = Describe
	}
	return p
}

// setHealth sets the gRPC health status of the server itself and of the protocols' services.
func (s *Server) setHealth(ready healthpb.HealthCheckResponse_ServingStatus) {
	// the last two are the names that TensorFlow Serving uses
	for _, service := range []string{"", "inference.GRPCInferenceService", "tensorflow.serving.PredictionService", "tensorflow.serving.ModelService", "PredictionService", "ModelService"} {
		s.health.SetServingStatus(service, ready)
	}
}
