// Package check tests the files in deploy. It renders the chart with Helm, decodes the result into Kubernetes' own
// types, and checks that every flag in it exists in the program.
package check

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	"helm.sh/helm/v3/pkg/lint"
	"helm.sh/helm/v3/pkg/lint/support"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"
)

const chartDir = "../helm/tidemill"

// values returns the Helm values of each installation variant: the defaults, and the chart's examples.
func values(t *testing.T) map[string]map[string]any {
	t.Helper()
	out := map[string]map[string]any{"defaults": {}}
	files, err := filepath.Glob(chartDir + "/ci/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatal("no examples", err)
	}
	for _, f := range files {
		v, err := chartutil.ReadValuesFile(f)
		if err != nil {
			t.Fatal(err)
		}
		out[strings.TrimSuffix(filepath.Base(f), ".yaml")] = v
	}
	return out
}

// render renders a chart against the objects of a cluster. With a nil cluster it behaves like helm template.
func render(path string, v map[string]any, c *fakeCluster) (map[string]string, error) {
	return renderAs("tidemill", path, v, c)
}

// renderAs is render for a release of the given name.
func renderAs(name, path string, v map[string]any, c *fakeCluster) (map[string]string, error) {
	chart, err := loader.Load(path)
	if err != nil {
		return nil, err
	}
	all, err := chartutil.ToRenderValues(chart, v, chartutil.ReleaseOptions{Name: name, Namespace: "ml", IsInstall: true}, nil)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return engine.Render(chart, all)
	}
	return engine.RenderWithClientProvider(chart, all, c)
}

func TestLint(t *testing.T) {
	for name, v := range values(t) {
		for _, m := range lint.All(chartDir, v, "ml", true).Messages {
			if m.Severity > support.InfoSev {
				t.Errorf("%s: %v", name, m)
			}
		}
	}
}

// object holds the fields that all Kubernetes kinds share.
type object struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Metadata   struct {
		Name string `json:"name"`
	} `json:"metadata"`
}

// release is a rendered chart, decoded into Kubernetes' types.
type release struct {
	sets     []*appsv1.StatefulSet
	services []*corev1.Service
	budgets  []*policyv1.PodDisruptionBudget
	scalers  []*autoscalingv2.HorizontalPodAutoscaler
	policies []*networkingv1.NetworkPolicy
	secrets  []*corev1.Secret
	accounts []*corev1.ServiceAccount
	configs  []*corev1.ConfigMap
}

// add decodes a YAML document strictly, so that an unknown field is an error.
func (r *release) add(doc []byte) error {
	var o object
	if err := yaml.Unmarshal(doc, &o); err != nil {
		return err
	}
	var into any
	switch o.APIVersion + " " + o.Kind {
	case "apps/v1 StatefulSet":
		into = push(&r.sets)
	case "v1 Service":
		into = push(&r.services)
	case "policy/v1 PodDisruptionBudget":
		into = push(&r.budgets)
	case "autoscaling/v2 HorizontalPodAutoscaler":
		into = push(&r.scalers)
	case "networking.k8s.io/v1 NetworkPolicy":
		into = push(&r.policies)
	case "v1 Secret":
		into = push(&r.secrets)
	case "v1 ConfigMap":
		into = push(&r.configs)
	case "v1 ServiceAccount":
		into = push(&r.accounts)
	default:
		return fmt.Errorf("%s %s is checked by nothing", o.APIVersion, o.Kind)
	}
	if errs := validation.IsDNS1123Label(o.Metadata.Name); len(errs) > 0 {
		return fmt.Errorf("%s %q: %v", o.Kind, o.Metadata.Name, errs)
	}
	if errs := validation.IsDNS1035Label(o.Metadata.Name); len(errs) > 0 && o.Kind == "Service" {
		return fmt.Errorf("%s %q: %v", o.Kind, o.Metadata.Name, errs)
	}
	// The API server converts YAML without regard to the fields' types, so it refuses an unquoted 2026 for a string.
	plain, err := yaml.YAMLToJSONStrict(doc)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(plain))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

func (r *release) set(t *testing.T, name string) *appsv1.StatefulSet {
	t.Helper()
	i := slices.IndexFunc(r.sets, func(s *appsv1.StatefulSet) bool { return s.Name == name })
	if i < 0 {
		t.Fatalf("there is no StatefulSet %s", name)
	}
	return r.sets[i]
}

func push[T any](list *[]*T) *T {
	v := new(T)
	*list = append(*list, v)
	return v
}

func decode(t *testing.T, v map[string]any) *release {
	t.Helper()
	return install(t, chartDir, v, &fakeCluster{})
}

// install renders a chart against a cluster and decodes the result.
func install(t *testing.T, path string, v map[string]any, c *fakeCluster) *release {
	t.Helper()
	return installAs(t, "tidemill", path, v, c)
}

// installAs is install for a release of the given name.
func installAs(t *testing.T, releaseName, path string, v map[string]any, c *fakeCluster) *release {
	t.Helper()
	files, err := renderAs(releaseName, path, v, c)
	if err != nil {
		t.Fatal(err)
	}
	r := &release{}
	for name, text := range files {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		for doc := range bytes.SplitSeq([]byte(text), []byte("\n---")) {
			if len(bytes.TrimSpace(comments.ReplaceAll(doc, nil))) == 0 {
				continue
			}
			if err := r.add(doc); err != nil {
				t.Fatalf("%s: %v\n%s", name, err, doc)
			}
		}
	}
	return r
}

var comments = regexp.MustCompile(`(?m)^\s*(#.*|---)$`)

// Each installation variant consists of valid Kubernetes objects that are consistent with each other.
func TestObjects(t *testing.T) {
	for name, v := range values(t) {
		t.Run(name, func(t *testing.T) {
			r := decode(t, v)
			if len(r.sets) == 0 || len(r.budgets) != len(r.sets) || len(r.accounts) != 1 {
				t.Fatalf("%d sets, %d budgets, %d accounts", len(r.sets), len(r.budgets), len(r.accounts))
			}
			roles := map[string]bool{}
			for _, s := range r.sets {
				pod := s.Spec.Template
				if !selects(s.Spec.Selector.MatchLabels, pod.Labels) {
					t.Errorf("%s does not select its own pods", s.Name)
				}
				if isNode(s) && pod.Spec.ServiceAccountName != r.accounts[0].Name {
					t.Errorf("%s has the account %q", s.Name, pod.Spec.ServiceAccountName)
				}
				if !slices.ContainsFunc(r.services, func(x *corev1.Service) bool {
					return x.Name == s.Spec.ServiceName && x.Spec.ClusterIP == corev1.ClusterIPNone && selects(x.Spec.Selector, pod.Labels)
				}) {
					t.Errorf("%s has no service that names its pods", s.Name)
				}
				checkPod(t, s, roles)
			}
			for _, role := range []string{"trainer", "ps", "worker", "serving"} {
				if !roles[role] {
					t.Errorf("nobody has role %s", role)
				}
			}
			for _, s := range r.services {
				checkService(t, s, r.sets)
			}
			for _, h := range r.scalers {
				if !slices.ContainsFunc(r.sets, func(s *appsv1.StatefulSet) bool {
					return s.Name == h.Spec.ScaleTargetRef.Name && s.Spec.Replicas == nil
				}) {
					t.Errorf("%s scales nothing, or what has a fixed number of replicas", h.Name)
				}
			}
		})
	}
}

// isNode reports whether a StatefulSet runs Tidemill, and not a bundled server such as NATS.
func isNode(s *appsv1.StatefulSet) bool { return s.Spec.Template.Spec.Containers[0].Name == "tidemill" }

func selects(selector, of map[string]string) bool {
	return len(selector) > 0 && labels.SelectorFromSet(selector).Matches(labels.Set(of))
}

// checkPod checks that every mounted volume exists, and that "tidemill start" has every flag that the pod passes.
func checkPod(t *testing.T, s *appsv1.StatefulSet, roles map[string]bool) {
	t.Helper()
	c := s.Spec.Template.Spec.Containers[0]
	volumes := map[string]bool{}
	for _, v := range s.Spec.Template.Spec.Volumes {
		volumes[v.Name] = true
	}
	for _, v := range s.Spec.VolumeClaimTemplates {
		volumes[v.Name] = true
	}
	for _, m := range c.VolumeMounts {
		if !volumes[m.Name] {
			t.Errorf("%s mounts %s, which it does not have", s.Name, m.Name)
		}
	}
	ports := map[string]bool{}
	for _, p := range c.Ports {
		ports[p.Name] = true
	}
	for _, p := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if !ports[p.HTTPGet.Port.String()] {
			t.Errorf("%s is probed at %s", s.Name, p.HTTPGet.Port.String())
		}
	}
	if !isNode(s) {
		return
	}
	known := flags(t)
	for _, a := range c.Args[1:] {
		name, value, _ := strings.Cut(a, "=")
		if strings.HasPrefix(name, "--") && !known[name[2:]] {
			t.Errorf("%s: tidemill start has no %s", s.Name, name)
		}
		if name == "--role" {
			for role := range strings.SplitSeq(value, ",") {
				roles[role] = true
				if s.Spec.Template.Labels["tidemill/"+role] != "true" {
					t.Errorf("%s: no label says that it has role %s", s.Name, role)
				}
			}
		}
	}
}

func checkService(t *testing.T, s *corev1.Service, sets []*appsv1.StatefulSet) {
	t.Helper()
	found := false
	for _, set := range sets {
		if !selects(s.Spec.Selector, set.Spec.Template.Labels) {
			continue
		}
		found = true
		for _, p := range s.Spec.Ports {
			if !slices.ContainsFunc(set.Spec.Template.Spec.Containers[0].Ports, func(c corev1.ContainerPort) bool { return c.Name == p.TargetPort.String() }) {
				t.Errorf("%s sends to port %s, which %s does not have", s.Name, p.TargetPort.String(), set.Name)
			}
		}
	}
	if !found {
		t.Errorf("%s has no pods", s.Name)
	}
}

var defined = regexp.MustCompile(`Var(?:P)?\([^,]+, "([a-z][a-z0-9-]*)"`)

// flags returns the names of the flags that "tidemill start" and its helpers define.
func flags(t *testing.T) map[string]bool {
	t.Helper()
	out := map[string]bool{"data-dir": true}
	files, err := filepath.Glob("../../cmd/tidemill/*.go")
	if err != nil || len(files) == 0 {
		t.Fatal("the program's source is not there", err)
	}
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range defined.FindAllSubmatch(text, -1) {
			out[string(m[1])] = true
		}
	}
	return out
}

func parse(t *testing.T, text string) map[string]any {
	t.Helper()
	v, err := chartutil.ReadValues([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

var digest = "sha256:" + strings.Repeat("a", 64)

// defaultImage returns the image that is tagged with the chart's version.
func defaultImage(t *testing.T) string {
	t.Helper()
	chart, err := chartutil.LoadChartfile("../helm/tidemill/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return "tidemill:" + chart.Version
}

func TestImage(t *testing.T) {
	long := strings.Repeat("v", 62) + "-rc1"
	for image, want := range map[string]string{
		`{}`:                                  defaultImage(t),
		`{digest: "` + digest + `"}`:          "tidemill@" + digest,
		`{tag: v1, digest: "` + digest + `"}`: "tidemill:v1@" + digest,
		`{tag: "v1@` + digest + `"}`:          "tidemill:v1@" + digest,
		`{tag: ` + long + `}`:                 "tidemill:" + long,
	} {
		pod := decode(t, parse(t, "image: "+image)).sets[0].Spec.Template
		if got := pod.Spec.Containers[0].Image; got != want {
			t.Errorf("%s: image %s, want %s", image, got, want)
		}
		for name, value := range pod.Labels {
			if errs := validation.IsValidLabelValue(value); len(errs) > 0 {
				t.Errorf("%s: label %s: %v", image, name, errs)
			}
		}
	}
}

// One value selects images that the Dockerfile has, and gives each worker a GPU.
func TestKeras(t *testing.T) {
	dockerfile, err := os.ReadFile("../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{"keras", "keras-cuda"} {
		if !bytes.Contains(dockerfile, []byte(" AS "+target+"\n")) {
			t.Errorf("the Dockerfile has no target %s", target)
		}
	}
	for _, c := range []struct {
		values, workers, others string
		gpus                    int64 // each worker's limit of nvidia.com/gpu
	}{
		{`{keras: cpu}`, defaultImage(t) + "-keras", defaultImage(t) + "-keras", 0},
		{`{keras: cuda, image: {tag: v1}}`, "tidemill:v1-keras-cuda", "tidemill:v1-keras", 1},
		{`{keras: cuda, image: {tag: "v1@` + digest + `"}}`, "tidemill:v1-keras-cuda@" + digest, "tidemill:v1-keras@" + digest, 1},
		{`{keras: cuda, nodes: {worker: {resources: {limits: {nvidia.com/mig-1g.5gb: 1}}}}}`, defaultImage(t) + "-keras-cuda", defaultImage(t) + "-keras", 0},
	} {
		for _, set := range decode(t, parse(t, c.values)).sets {
			node := set.Spec.Template.Spec.Containers[0]
			image, gpus := c.others, int64(0)
			if slices.Contains(node.Args, "--role=worker") {
				image, gpus = c.workers, c.gpus
			}
			limit := node.Resources.Limits["nvidia.com/gpu"]
			if node.Image != image || limit.Value() != gpus || slices.Contains(node.Args, "--device=cuda") != strings.Contains(image, "-cuda") {
				t.Errorf("%s: %s has the image %s, %d GPUs and the arguments %v", c.values, set.Name, node.Image, limit.Value(), node.Args)
			}
		}
	}
}

// Every name that Helm accepts for a release gives valid objects, and so do names of nodes and secrets that YAML would read as
// numbers or booleans.
func TestNames(t *testing.T) {
	const odd = `{gossip: {secret: "1"}, kafka: {secret: "no"}, store: {secret: "3"}, tls: {secret: "null"}, image: {pullSecrets: ["4"]}, access: {rules: ""},
		nodes: {"y": {roles: [worker], replicas: 1, runtimeClassName: "on", storage: {size: 1Gi, class: "5"}}, worker: {autoscaling: {enabled: true}}}}`
	long := strings.Repeat("a", 33)
	for _, name := range []string{"2026", "on", "1st-shop", "ml.prod", "1e3", "null", "1.5", long + "--b", long + "a.b", strings.Repeat("9", 53)} {
		for _, v := range []string{odd, `{ha: {enabled: true}}`, `{nameOverride: "on", ha: {enabled: true, secret: "6"}}`} {
			r := installAs(t, name, chartDir, parse(t, v), &fakeCluster{})
			for _, s := range r.sets {
				if got := s.Spec.Template.Labels["app.kubernetes.io/instance"]; got != name {
					t.Errorf("release %s: the pods of %s belong to release %q", name, s.Name, got)
				}
			}
			for _, s := range r.services {
				checkService(t, s, r.sets)
			}
		}
	}
}

// A release keeps a name that begins with a digit, if its cluster has accepted such a Service.
func TestInstalledNamesStay(t *testing.T) {
	c := &fakeCluster{release: release{services: []*corev1.Service{{ObjectMeta: metav1.ObjectMeta{Name: "1st-tidemill"}}}}}
	files, err := renderAs("1st", chartDir, map[string]any{}, c)
	if err != nil || !strings.Contains(files["tidemill/templates/nodes.yaml"], "name: 1st-tidemill-stream\n") {
		t.Errorf("the StatefulSets were renamed: %v", err)
	}
}

// The workers' autoscaler reads the lag of its own release. A metric that the operator has chosen gets no selector.
func TestAutoscalerSelectsItsRelease(t *testing.T) {
	metric := func(more string) autoscalingv2.MetricIdentifier {
		r := installAs(t, "shop", chartDir, parse(t, `{nodes: {worker: {autoscaling: {enabled: true`+more+`}}}}`), &fakeCluster{})
		return r.scalers[0].Spec.Metrics[0].External.Metric
	}
	m := metric("")
	if m.Selector == nil || !maps.Equal(m.Selector.MatchLabels, map[string]string{"app_kubernetes_io_instance": "shop"}) {
		t.Errorf("%s has the selector %v", m.Name, m.Selector)
	}
	if !strings.Contains(read(t, "../../internal/node/alert_metrics.go"), `"`+m.Name+`"`) {
		t.Errorf("no node has the metric %s", m.Name)
	}
	if m := metric(", metric: kafka_lag"); m.Selector != nil {
		t.Errorf("%s has the selector %v", m.Name, m.Selector)
	}
}

// The roles that load versions get a local volume, and stay within it. A pod with a lasting volume uses that one.
func TestScratchVolumes(t *testing.T) {
	r := decode(t, parse(t, `{nodes: {serving: {scratch: {size: 40Gi, class: ssd}}, worker: {storage: {size: 9Gi}}}}`))
	for name, want := range map[string]string{"trainer": "4GiB of the machine's 4Gi", "serving": "40GiB of ssd 40Gi", "worker": "", "ps": "", "stream": ""} {
		pod, got := r.set(t, "tidemill-"+name).Spec.Template.Spec, ""
		for _, arg := range pod.Containers[0].Args {
			if limit, ok := strings.CutPrefix(arg, "--max-disk="); ok {
				got = limit
			}
		}
		if size, ok := pod.Containers[0].Resources.Requests[corev1.ResourceEphemeralStorage]; ok {
			got += " of the machine's " + size.String()
		}
		for _, v := range pod.Volumes {
			if v.Name == "data" && v.Ephemeral != nil {
				claim := v.Ephemeral.VolumeClaimTemplate.Spec
				got += " of " + *claim.StorageClassName + " " + claim.Resources.Requests.Storage().String()
			}
		}
		if got != want || pod.Containers[0].Resources.Requests.Cpu().IsZero() {
			t.Errorf("%s has %q, want %q; it requests %v", name, got, want, pod.Containers[0].Resources.Requests)
		}
	}
}

// A node's environment variable overrides the common variable of the same name.
func TestEnv(t *testing.T) {
	r := decode(t, parse(t, `{env: [{name: A, value: all}, {name: B, valueFrom: {secretKeyRef: {name: s, key: k}}}], nodes: {ps: {env: [{name: A, value: "1"}]}}}`))
	for name, want := range map[string]string{"tidemill-ps": "B= A=1", "tidemill-worker": "A=all B="} {
		var got []string
		for _, e := range r.set(t, name).Spec.Template.Spec.Containers[0].Env[3:] {
			got = append(got, e.Name+"="+e.Value)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has %v, want %s", name, got, want)
		}
	}
}

// Producers reach the nodes' RPC port and the stream, but not gossip, the routes of NATS or the bucket.
func TestProducersAreAdmitted(t *testing.T) {
	r := decode(t, parse(t, `{ha: {enabled: true}, networkPolicy: {producers: [{podSelector: {matchLabels: {app: shop}}}]}}`))
	got := map[string][]int{}
	for _, p := range r.policies {
		for _, rule := range p.Spec.Ingress {
			if len(rule.From) == 1 && rule.From[0].PodSelector.MatchLabels["app"] == "shop" {
				for _, port := range rule.Ports {
					got[p.Name] = append(got[p.Name], port.Port.IntValue())
				}
			}
		}
	}
	if want := map[string][]int{"tidemill": {7947, 4222}, "tidemill-nats": {4222}}; !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("producers reach %v, want %v", got, want)
	}
}

// The alert rules select and group only by labels that the chart's pods have. Prometheus replaces special characters in
// a label name with "_".
func TestAlertsUseThePodsLabels(t *testing.T) {
	have := map[string]string{}
	for name, value := range decode(t, map[string]any{}).sets[0].Spec.Template.Labels {
		have[regexp.MustCompile(`\W`).ReplaceAllString(name, "_")] = value
	}
	used := regexp.MustCompile(`((?:app_kubernetes_io|helm_sh)_\w+)(?:=~?"([^"]*)")?`).FindAllStringSubmatch(read(t, "../monitoring/alerts.yaml"), -1)
	if len(used) == 0 {
		t.Fatal("the rules use no label of the chart")
	}
	for _, m := range used {
		if value, ok := have[m[1]]; !ok || m[2] != "" && !regexp.MustCompile("^(?:"+m[2]+")$").MatchString(value) {
			t.Errorf("the rules use %s, and a pod has %v", m[0], have)
		}
	}
}

// The chart rejects settings that would otherwise fail only in running pods. The error names the setting.
func TestRefused(t *testing.T) {
	for want, text := range map[string]string{
		"set one or the other":      `{ha: {enabled: true}, nats: {url: "nats://n:4222"}}`,
		"ha.enabled needs a bucket": `{ha: {enabled: true}, store: {url: "file:///data/store"}}`,
		"rename that entry":         `{ha: {enabled: true}, nodes: {nats: {roles: [worker]}}}`,
		"exactly one does":          `{nodes: {stream: {replicas: 2}}}`,
		"no storage.size":           `{nodes: {stream: {storage: null}}}`,
		"cannot be scaled":          `{nodes: {stream: {autoscaling: {enabled: true, min: 1, max: 2}}}}`,
		"nodes.worker: additional":  `{nodes: {worker: {replica: 3}}}`,
		"nats.url":                  `{nats: {url: "HOST:4222"}}`,
		"nodes.serving.roles.0":     `{nodes: {serving: {roles: [server]}}}`,
		"keras":                     `{keras: gpu}`,
		"image.digest":              `{image: {digest: abc}}`,
		"both have a digest":        `{image: {tag: "v1@` + digest + `", digest: "` + digest + `"}}`,
		"env.0.value":               `{env: [{name: A, value: 1}]}`,
		"sets POD_IP":               `{nodes: {ps: {env: [{name: POD_IP, value: x}]}}}`,
		"needs min and max":         `{nodes: {ps: {autoscaling: {enabled: true}}}}`,
		"networkPolicy.producers.0": `{networkPolicy: {producers: [{app: shop}]}}`,
		"image.pullPolicy":          `{image: {pullPolicy: Sometimes}}`,
		"line 1 of access.rules":    `{access: {rules: access.jsonl}}`,
		"line 2 of access.rules":    `{access: {rules: "# shop\n{\"token\": \"plain\", \"may\": [\"predict\"]}"}}`,
		"access.rules":              `{access: {rules: true}}`,
		"are both set":              `{access: {rules: ""}, tls: {secret: s, openPredictions: true}}`,
		"0 pods have role stream; ": `{nodes: {stream: null}, nats: {url: "nats://n:4222"}}`,
	} {
		_, err := render(chartDir, parse(t, text), &fakeCluster{})
		if err == nil || !strings.Contains(strings.NewReplacer("/", ".", "'", "").Replace(err.Error()), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// The systemd units pass systemd-analyze, if that is installed, and are valid for the program.
func TestUnits(t *testing.T) {
	verify, _ := exec.LookPath("systemd-analyze")
	for _, f := range []string{"tidemill.service", "tidemill@.service"} {
		text, err := os.ReadFile("../systemd/" + f)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(text, []byte("ExecStart=/usr/local/bin/tidemill start $TIDEMILL_FLAGS")) {
			t.Errorf("%s starts something else", f)
		}
		if verify == "" {
			t.Log("systemd-analyze is not there: the units are not verified")
			continue
		}
		unit := filepath.Join(t.TempDir(), strings.Replace(f, "@", "@one", 1))
		drop, err := os.ReadFile("../systemd/gpu.conf")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(unit+".d", 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(unit+".d", "gpu.conf"), bytes.Replace(drop, []byte("/usr/bin/nvidia-modprobe"), []byte("/bin/true"), 1), 0o600); err != nil {
			t.Fatal(err)
		}
		text = bytes.Replace(text, []byte("/usr/local/bin/tidemill"), []byte("/bin/true"), 1)
		if err := os.WriteFile(unit, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.CommandContext(t.Context(), verify, "verify", "--man=no", unit).CombinedOutput(); err != nil || bytes.Contains(out, []byte("tidemill")) {
			t.Errorf("%s: %v\n%s", f, err, out)
		}
	}
}
