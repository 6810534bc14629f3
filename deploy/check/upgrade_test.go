package check

import (
	"context"
	"maps"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
)

// The charts of released commits are stored in testdata, because a clone may be shallow. Each was created with this
// command:
//
//	git archive --format=tar.gz --prefix=tidemill/ -o chart-COMMIT.tgz COMMIT:deploy/helm/tidemill
const (
	chartFa0ba31 = "testdata/chart-fa0ba31.tgz" // this chart has no "ha" section
	chartAbc007f = "testdata/chart-abc007f.tgz" // this chart runs MinIO as its bucket server
)

// fakeCluster implements the chart's lookup function, using the objects of a release.
type fakeCluster struct {
	release
	pods []*corev1.Pod
}

func (c *fakeCluster) GetClientFor(_, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	objects := map[string]any{"StatefulSet": c.sets, "Secret": c.secrets, "Pod": c.pods, "Service": c.services}[kind]
	client := &fakeClient{list: &unstructured.UnstructuredList{Object: map[string]any{"kind": kind + "List"}}}
	for _, object := range reflect.ValueOf(objects).Seq2() {
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object.Interface())
		if err != nil {
			return nil, false, err
		}
		client.list.Items = append(client.list.Items, unstructured.Unstructured{Object: fields})
	}
	return client, false, nil
}

type fakeClient struct {
	dynamic.NamespaceableResourceInterface
	list *unstructured.UnstructuredList
}

func (c *fakeClient) List(context.Context, metav1.ListOptions) (*unstructured.UnstructuredList, error) {
	return c.list, nil
}

func (c *fakeClient) Get(_ context.Context, name string, _ metav1.GetOptions, _ ...string) (*unstructured.Unstructured, error) {
	for _, item := range c.list.Items {
		if item.GetName() == name {
			return &item, nil
		}
	}
	return nil, apierrors.NewNotFound(schema.GroupResource{}, name)
}

// installed returns a cluster that has one release.
func installed(t *testing.T, chart, values string) *fakeCluster {
	t.Helper()
	return &fakeCluster{release: *install(t, chart, parse(t, values), &fakeCluster{})}
}

// Each upgrade is refused with the given reason, or accepted if the reason is empty.
func TestUpgradeGuards(t *testing.T) {
	const (
		ha       = `{ha: {enabled: true}}`
		external = `nats: {url: "nats://n:4222"}, store: {url: "s3://b"}`
	)
	for _, c := range []struct{ from, to, reason string }{
		{`{}`, ha, "drop the stream of StatefulSet tidemill-stream"},
		{`{}`, `{ha: {enabled: true}, abandonData: true}`, ""},
		{`{}`, `{nameOverride: ml}`, "drop the stream"},
		{`{}`, `{nodes: {stream: null, log: {roles: [stream], replicas: 1, storage: {size: 50Gi}}}}`, "drop the stream"},
		{`{}`, `{nodes: {stream: {roles: [worker]}, log: {roles: [stream], replicas: 1, storage: {size: 50Gi}}}}`, "drop the stream"},
		{`{}`, `{nats: {url: "nats://n:4222"}}`, "would set nats.url"},
		{`{}`, `{store: {url: "s3://b"}}`, "would set store.url"},
		{`{nats: {url: "nats://n:4222"}}`, `{}`, "would clear nats.url"},
		{`{nats: {url: "nats://n:4222"}}`, `{nats: {url: "nats://n:4222,nats://m:4222"}}`, ""},
		{`{` + external + `}`, `{` + external + `, nodes: {stream: null}}`, ""},
		{ha, `{}`, "drop the bucket"},
		{ha, `{ha: {enabled: true}, store: {url: "s3://b"}}`, "drop the bucket"},
		{`{ha: {enabled: true}, store: {url: "s3://b"}}`, `{` + external + `}`, "drop the NATS servers"},
		{`{}`, `{nodes: {stream: {storage: {size: 100Gi}}}}`, "--cascade=orphan"},
		{`{}`, `{nodes: {stream: {storage: {size: 100Gi}}}, abandonData: true}`, "nodes.stream.storage.size"},
		{`{}`, `{nodes: {stream: {storage: {class: fast}}}}`, "nodes.stream.storage.class"},
		{`{}`, `{nodes: {ps: {storage: {size: 1Gi}}}}`, "nodes.ps.storage.size"},
		{`{nodes: {stream: {storage: {size: 1.5Ti}}}}`, `{nodes: {stream: {storage: {size: 1.5Ti}}}}`, ""},
		{ha, `{ha: {enabled: true, nats: {storage: {size: 1Ti}}}}`, "ha.nats.storage.size"},
		{`{}`, `{nodes: {worker: null, all: {roles: [worker], replicas: 3}}}`, ""},
	} {
		for _, chart := range []string{chartAbc007f, chartDir} {
			_, err := render(chartDir, parse(t, c.to), installed(t, chart, c.from))
			if (err == nil) != (c.reason == "") || err != nil && !strings.Contains(err.Error(), c.reason) {
				t.Errorf("%s with %s, then %s: %v, want %q", chart, c.from, c.to, err, c.reason)
			}
		}
	}
}

func TestAutoscalingKeepsReplicas(t *testing.T) {
	r := install(t, chartDir, parse(t, `{nodes: {serving: {autoscaling: {enabled: true}}}}`), installed(t, chartFa0ba31, `{nodes: {serving: {replicas: 6}}}`))
	if n := r.set(t, "tidemill-serving").Spec.Replicas; n == nil || *n != 6 {
		t.Errorf("replicas: %v, want 6", n)
	}
}

// An upgrade leaves MinIO's pod as it is, so that the pod does not restart.
func TestUpgradeKeepsMinIO(t *testing.T) {
	c := installed(t, chartAbc007f, `{ha: {enabled: true, bucket: {image: "mirror.example/s3:1"}}}`)
	want := c.set(t, "tidemill-bucket").Spec
	orphan := &fakeCluster{pods: []*corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Name: "tidemill-bucket-0"}, Spec: want.Template.Spec}}}
	for _, c := range []*fakeCluster{c, orphan} {
		if got := install(t, chartDir, values(t)["ha"], c).set(t, "tidemill-bucket").Spec; !reflect.DeepEqual(got, want) {
			t.Errorf("the bucket became\n%v\nand was\n%v", got, want)
		}
	}
	for image, c := range map[string]*fakeCluster{"chrislusf/seaweedfs:4.18": c, "minio/minio": installed(t, chartDir, `{ha: {enabled: true}}`)} {
		_, err := render(chartDir, parse(t, `{ha: {enabled: true, bucket: {image: "`+image+`"}}}`), c)
		if err == nil || !strings.Contains(err.Error(), "neither server reads") {
			t.Errorf("a change to %s: %v", image, err)
		}
	}
}

// Without a cluster, the chart either renders the same text each time, or fails and names the settings needed for that.
func TestTemplateIsStable(t *testing.T) {
	_, err := render(chartDir, values(t)["ha"], nil)
	if err == nil || !strings.Contains(err.Error(), "set gossip.secret, ha.secret, ha.bucket.image") {
		t.Errorf("without secrets: %v", err)
	}
	if _, err := render(chartDir, parse(t, `{ha: {enabled: true}, freshInstall: true}`), nil); err != nil {
		t.Error(err)
	}
	const supplied = `{gossip: {secret: g}, ha: {enabled: true, secret: h, bucket: {image: "chrislusf/seaweedfs:4.18"}}}`
	first, err := render(chartDir, parse(t, supplied), nil)
	if err != nil {
		t.Fatal(err)
	}
	if second, err := render(chartDir, parse(t, supplied), nil); err != nil || !maps.Equal(first, second) {
		t.Errorf("two renderings differ: %v", err)
	}
}
