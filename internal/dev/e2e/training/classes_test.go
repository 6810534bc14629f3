package training

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/serving/servingpb"
	"github.com/tidemill/tidemill/trainer"
)

var devices = []string{"laptop", "phone", "tablet", "tv", "car"}

const deviceHeader = "width,maker,note,device\n"

// deviceRows returns n rows about devices. The argument kinds is the number of device types that occur. The width
// column identifies the type.
func deviceRows(r *rand.Rand, n, kinds int) (text string) {
	for range n {
		k := r.IntN(kinds)
		text += fmt.Sprintf("%.1f,m%d,w%d w%d,%s\n", float64(k)+0.2*r.NormFloat64(), (k+r.IntN(2))%5, k, r.IntN(9), devices[k])
	}
	return text
}

// addDevices appends rows to the topic devices. id is the producer's idempotency id.
func addDevices(s *e2e.System, partitions int, id, rows string) {
	s.T.Helper()
	_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{
		Topic: "devices", Partitions: partitions, Stdin: strings.NewReader(deviceHeader + rows), ID: id, Read: file.Options{Format: file.CSV},
	})
	if err != nil {
		s.T.Fatal(err)
	}
}

func deviceJob(t *testing.T, name, label, rest string) *spec.Document {
	return e2e.Parse(t, fmt.Appendf(nil, "model: %s\nstream: {topic: devices}\nlabel: {column: device%s}\n%s\n", name, label, rest), e2e.MakeJobUnbounded)
}

func someDevices(t *testing.T, rows string) arrow.RecordBatch {
	in, err := file.OpenRows("devices.csv", bytes.NewReader([]byte(deviceHeader+rows)), file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close() })
	some, err := in.Next(64)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(some.Rows.Release)
	return some.Rows
}

// saved waits until a job's newest snapshot has the given numbers of trained and bad rows, and returns its classes.
func saved(s *e2e.System, job string, examples, bad int64) []string {
	s.T.Helper()
	var m *snapshot.Manifest
	s.Until(fmt.Sprintf("job %s has saved %d examples and %d bad rows", job, examples, bad), func() bool {
		if st := s.Status(job); st.State == tidemill.JobFailed || st.Examples > examples {
			s.T.Fatalf("job %s is %s with %d examples: %s", job, st.State, st.Examples, st.Reason)
		}
		_, m, _ = snapshot.LatestRecordNumber(s.Ctx, chain(s, job))
		return m != nil && m.Examples == examples && m.Bad() == bad
	})
	return m.Spec.Label.Classes
}

// predictAt returns the predictions of a snapshot.
func predictAt(s *e2e.System, m *snapshot.Manifest, rows arrow.RecordBatch) []float32 {
	s.T.Helper()
	files, err := snapshot.BuildVersion(s.Ctx, s.Bucket(), m)
	if err != nil {
		s.T.Fatal(err)
	}
	loaded, err := predict.LoadWithCrashIsolation(files, nil)
	if err != nil {
		s.T.Fatal(err)
	}
	defer loaded.Close()
	out, err := loaded.NewScorer().Predict(nil, rows)
	if err != nil {
		s.T.Fatal(err)
	}
	return out
}

// checkConversions checks every snapshot that was converted for new classes. The odds between the old classes must
// equal those in its source snapshot.
func checkConversions(s *e2e.System, job string, rows arrow.RecordBatch) (conversions int) {
	s.T.Helper()
	for n := s.Manifest(job).Number; n > 0; n-- {
		m, err := snapshot.ReadManifest(s.Ctx, chain(s, job), n)
		if err != nil || m.Ancestor == nil || m.Parent != 0 {
			continue
		}
		from, err := snapshot.ReadManifest(s.Ctx, chain(s, m.Ancestor.Job), m.Ancestor.Snapshot)
		if err != nil {
			s.T.Fatal(err)
		}
		conversions++
		was, is, had, has := predictAt(s, from, rows), predictAt(s, m, rows), len(from.Spec.Label.Classes), len(m.Spec.Label.Classes)
		for i := range int(rows.NumRows()) {
			var old float32
			for _, p := range is[i*has:][:had] {
				old += p
			}
			for k, p := range was[i*had:][:had] {
				if math.Abs(float64(is[i*has+k]/old-p)) > 1e-4 || old < 0.5 {
					s.T.Fatalf("job %s, snapshot %d: %v has become %v", job, n, was[i*had:][:had], is[i*has:][:has])
				}
			}
		}
	}
	return conversions
}

// Two new classes appear in turn. Each time, the node is stopped after a snapshot was converted for the new class, but
// before the job's record is updated. The job ends with the same bits as one that was never stopped, and its versions
// can be rebuilt.
func TestNewClassesAcrossCrashes(t *testing.T) {
	const seed, n = 59, 1200
	t.Logf("seed %d", seed)
	const features = "features: [{column: width}, {column: maker, hash: {}}, {column: note, multi_hot: {separator: \" \"}}]\n"
	for _, c := range []struct {
		name, label, architecture, train string
		partitions                       int
	}{
		{"auto", "", "auto", "", 1},
		{"auto with a delay", ", delay: 50 rows", "auto", "", 5},
		{"fm in lanes", "", "fm, dim: 2", ", lanes: 2, batch: 8", 3},
		{"wide_deep by partitions", "", "wide_deep, dim: 2, hidden: [4]", `, order: "off", batch: 8`, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name != "auto" {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			r := rand.New(rand.NewPCG(seed, 0))
			rows, some := deviceRows(r, 450, 3)+deviceRows(r, 400, 4)+deviceRows(r, 350, 5), someDevices(t, deviceRows(r, 20, 3))
			begin := func(s *e2e.System) {
				addDevices(s, c.partitions, "all", rows)
				doc := deviceJob(t, "m", ", type: multiclass, classes: [laptop, phone, tablet], max_classes: 9"+c.label,
					features+"architecture: {kind: "+c.architecture+"}\ntrain: {snapshot: {every: 300 rows, keep: 1000}"+c.train+"}")
				doc.Spec.Train.UntilEnd = true
				s.Submit(doc)
			}
			s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
			begin(s)
			want := s.Finish("m")
			if got := s.Manifest("m").Spec.Label.Classes; want.Examples != n || want.BadRows != 0 || !slices.Equal(got, devices) {
				t.Fatalf("classes %q, %d examples, %d bad rows", got, want.Examples, want.BadRows)
			}
			if got := checkConversions(s, "m", some); got != 2 {
				t.Errorf("%d conversions", got)
			}
			numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), "m")
			if err != nil || len(numbers) < 2 {
				t.Fatalf("versions %v, %v", numbers, err)
			}
			for _, v := range numbers {
				if r := s.Rebuild("m", v, rebuild.Nearest); r.Outcome != rebuild.Same {
					t.Errorf("m@%d: %+v", v, r)
				}
			}
			s.Stop()

			dir := t.TempDir()
			for life := range 3 {
				var rewinds atomic.Int32
				converted, stopped := make(chan struct{}), make(chan context.Context, 1)
				s = e2e.Start(t, dir, node.Config{Slots: 2, Trainer: trainer.Events{Rewound: func(string, uint64) {
					// the first rewind only resumes the job; the second converts its snapshot for the new class
					if rewinds.Add(1) == 2 && life < 2 {
						close(converted)
						<-(<-stopped).Done()
					}
				}}})
				stopped <- s.Ctx
				if life == 0 {
					begin(s)
				}
				if life < 2 {
					<-converted
					s.Stop()
				}
			}
			if got := s.Finish("m"); got.Digest != want.Digest || got.Examples != n {
				t.Errorf("after crashes: digest %s and %d examples, want %s", got.Digest, got.Examples, want.Digest)
			}
		})
	}
}

// An inferred list of classes grows when a new label appears. Each version lists its own classes, and the new class is
// served with live updates.
func TestNewClassIsServed(t *testing.T) {
	t.Parallel()
	const seed = 60
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
	addDevices(s, 2, "first", deviceRows(r, 600, 3))
	s.Submit(deviceJob(t, "m", "", "train: {linger: 5ms, snapshot: {every: 200 rows}}"))
	conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	classesOf := func(version string) (names []string) {
		meta, err := servingpb.NewGRPCInferenceServiceClient(conn).ModelMetadata(s.Ctx, &servingpb.ModelMetadataRequest{Name: "m", Version: version})
		if err == nil && meta.Platform != "tidemill_constant" {
			_ = json.Unmarshal([]byte(meta.Outputs[0].Parameters["classes"].GetStringParam()), &names)
		}
		return names
	}
	s.Until("a version serves", func() bool { return slices.Equal(classesOf(""), devices[:3]) })
	old := s.Status("m").Champion

	addDevices(s, 2, "later", deviceRows(r, 600, 4))
	s.Until("the new class serves", func() bool { return slices.Equal(classesOf(""), devices[:4]) })
	s.Until("the old version names its classes", func() bool { return slices.Equal(classesOf("hold:"+strconv.FormatInt(old, 10)), devices[:3]) })
	tv, examples := someDevices(t, "3.0,m3,w3 w1,tv\n"), int64(1200)
	s.Until("live updates know the new class", func() bool {
		if s.Status("m").Examples == examples {
			examples++
			addDevices(s, 2, fmt.Sprint(examples), deviceRows(r, 1, 4))
		}
		a, err := oipclient.New(conn).Predict(s.Ctx, "m", "", []string{"width", "maker", "note"}, tv)
		return err == nil && a.Cut != "" && a.Outputs == 4 && a.Predictions[3] > 0.8
	})
	if st := s.Status("m"); st.State != tidemill.JobRunning || st.BadRows != 0 {
		t.Errorf("the job is %s, with %d bad rows", st.State, st.BadRows)
	}
}

// A misspelt label becomes a class only when it recurs, and then all its rows are trained. An explicit list of classes
// does not grow, and a full list is reported. A warm start can add classes in both cases.
func TestLimitsOfNewClasses(t *testing.T) {
	const seed = 61
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
	const rest = "train: {linger: 5ms, snapshot: {every: 100ms, keep: 1000}}\ngate: {mode: \"off\"}"
	addDevices(s, 1, "first", deviceRows(r, 300, 3))
	s.Submit(deviceJob(t, "open", "", rest))
	s.Submit(deviceJob(t, "full", ", max_classes: 3", rest))
	s.Submit(deviceJob(t, "closed", ", classes: [laptop, phone, tablet]", rest))
	const misspelt = "2.0,m2,w2 w1,tabelt\n"
	for i := range int64(2) {
		addDevices(s, 1, fmt.Sprint(i), misspelt)
		if got := saved(s, "open", 300, i+1); !slices.Equal(got, devices[:3]) {
			t.Fatalf("after %d misspelt rows: %q", i+1, got)
		}
	}
	addDevices(s, 1, "third", misspelt)
	if got := saved(s, "open", 303, 2); !slices.Equal(got, append(devices[:3:3], "tabelt")) {
		t.Errorf("after the third row: %q", got)
	}
	for job, reason := range map[string]string{"open": "and this row is trained then", "full": "label.max_classes above 3 and submit the job with --from", "closed": "is none of label.classes"} {
		if job != "open" {
			saved(s, job, 300, 3)
		}
		s.Until("a dead letter of "+job, func() bool { return len(s.AwaitDeadLetters(job)) > 0 })
		if got := s.AwaitDeadLetters(job)[0].Reason; !strings.HasSuffix(got, reason) {
			t.Errorf("job %s: %s", job, got)
		}
	}

	for job, label := range map[string]string{"full": ", max_classes: 9", "closed": ", classes: [laptop, phone, tablet, tv]"} {
		s.End(job)
		from := fmt.Sprintf("%s/%d", job, s.Finish(job).Snapshot)
		if _, err := s.SubmitWarmStart(deviceJob(t, job, label, rest), from, false); err != nil {
			t.Fatal(err)
		}
	}
	addDevices(s, 1, "tv", strings.Repeat("3.0,m3,w3 w1,tv\n", 5))
	saved(s, "open", 308, 2)
	for _, job := range []string{"full", "closed"} {
		if got := saved(s, job, 305, 3); !slices.Equal(got, devices[:4]) {
			t.Errorf("job %s after the warm start: %q", job, got)
		}
	}
	if s.Manifest("closed").Spec.Label.MaxClasses != 0 || checkConversions(s, "closed", someDevices(t, misspelt)) != 1 {
		t.Errorf("the written list is %+v", s.Manifest("closed").Spec.Label)
	}
}
