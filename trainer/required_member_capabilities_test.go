package trainer

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
)

func TestAble(t *testing.T) {
	const fast, slow, flow = "native/x/go1/fast", "native/x/go1/slow", "tensorflow/x/go1/fast/2.21.0"
	offers := map[string][]string{"both": {fast, slow, flow}, "plain": {fast}, "silent": nil}
	const gpu = tidemill.OnGPUs + "x/sm_90"
	offers["gpu"] = []string{gpu, fast, tidemill.Holding}
	offers["plain"] = append(offers["plain"], tidemill.Holding)
	for _, c := range []struct {
		engine string
		device string
		want   []string
		ps     []string // expected parameter servers; nil means the same as the workers
		of     map[string][]string
	}{
		{"native", "", []string{"both", "gpu", "plain", "silent"}, nil, map[string][]string{"both": {fast, slow}, "gpu": {fast}, "plain": {fast}, "silent": nil}},
		{"", "cpu", []string{"both", "gpu", "plain", "silent"}, nil, map[string][]string{"both": {fast, slow}, "gpu": {fast}, "plain": {fast}, "silent": nil}},
		{"native", "auto", []string{"both", "gpu", "plain", "silent"}, nil, map[string][]string{"both": {fast, slow}, "gpu": {gpu, fast, tidemill.Holding}, "plain": {fast, tidemill.Holding}, "silent": nil}},
		{"native", "cuda", []string{"gpu"}, []string{"gpu", "plain"}, map[string][]string{"gpu": {gpu, tidemill.Holding}, "plain": {tidemill.Holding}}},
		{"tensorflow", "", []string{"both"}, nil, map[string][]string{"both": {flow}}},
		{"other", "", nil, nil, map[string][]string{}},
	} {
		workers := map[string]int{"both": 1, "gpu": 1, "plain": 2, "silent": 3}
		spec := &tidemill.Spec{Engine: c.engine, Device: c.device, Architecture: tidemill.Architecture{Kind: tidemill.DeepFM}}
		ps, of := capableMembers(requiredCapabilitiesOf(spec), workers, []string{"both", "gpu", "plain", "silent"}, offers)
		if c.ps == nil {
			c.ps = c.want
		}
		if got := slices.Sorted(maps.Keys(workers)); !slices.Equal(got, c.want) {
			t.Errorf("%s: workers %v, want %v", c.engine, got, c.want)
		}
		if !slices.Equal(ps, c.ps) {
			t.Errorf("%s: ps %v, want %v", c.engine, ps, c.ps)
		}
		if !maps.EqualFunc(of, c.of, slices.Equal[[]string]) {
			t.Errorf("%s: offers %v, want %v", c.engine, of, c.of)
		}
	}
	if len(offers["both"]) != 3 {
		t.Error("the offers themselves were changed")
	}
}

// A parameter server without a GPU may hold a job whose gradients TensorFlow computes on GPUs. It needs that engine.
func TestServersOfAJobOnTensorFlowsGPUs(t *testing.T) {
	const cpu, gpu = "tensorflow/x/go1/fast/2.22.1", "tensorflow/x/go1/fast/2.22.1/T4/12080/cuda"
	m := &members{all: map[string]wire.Session{}}
	for id, s := range map[string]wire.Session{
		"new":    {Roles: []string{"ps", "worker"}, Profiles: []string{cpu, tidemill.Holding}},
		"native": {Roles: []string{"ps"}, Profiles: []string{"native/x/go1/fast", tidemill.Holding}},
		"gpu":    {Roles: []string{"worker"}, Profiles: []string{tidemill.OnGPUs + "x/sm_75", gpu, tidemill.Holding}},
	} {
		s.ID = id
		value, err := json.Marshal(s)
		must(t, err)
		m.applyLeaseChange(lease.Entry{Key: wire.MemberPrefix + id, Value: value})
	}
	p := m.eligibleFor("leader", requiredCapabilitiesOf(&tidemill.Spec{Engine: "tensorflow"}))
	want := map[string][]string{"new": {cpu, tidemill.Holding}, "gpu": {gpu}}
	if !maps.EqualFunc(p.profiles, want, slices.Equal[[]string]) {
		t.Errorf("the members offer %v, want %v", p.profiles, want)
	}
	if got := p.gpuProfileOf([]tidemill.Owner{{Member: "new"}, {}, {Member: "gpu"}}); got != gpu {
		t.Errorf("with a GPU among the owners, the profile is %q", got)
	}
	if got := p.gpuProfileOf([]tidemill.Owner{{Member: "new"}}); got != "" {
		t.Errorf("without a GPU among the owners, the profile is %q", got)
	}
}
