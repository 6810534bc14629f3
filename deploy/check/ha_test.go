package check

import (
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/yaml"
)

// A test in internal/dev/e2e/fleet starts real servers from nats.conf, nats.env and tidemill.env. The tests here check that
// the chart and the compose file agree with those files.

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func envFile(t *testing.T, name string) map[string]string {
	t.Helper()
	env := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^([A-Z_]+)=(.*)$`).FindAllStringSubmatch(read(t, "../ha/"+name), -1) {
		env[m[1]] = m[2]
	}
	return env
}

// options returns the values of flags by name, whether they are written as --a=b or --a b.
func options(args []string) map[string]string {
	out := map[string]string{}
	for i, a := range args {
		name, value, joined := strings.Cut(a, "=")
		if !strings.HasPrefix(name, "--") {
			continue
		}
		if !joined && i+1 < len(args) && !strings.HasPrefix(args[i+1], "--") {
			value = args[i+1]
		}
		out[name[2:]] = value
	}
	return out
}

// checkURLs checks that a list of URLs names exactly the given hosts and port.
func checkURLs(t *testing.T, list string, hosts []string, port string) {
	t.Helper()
	var got []string
	for s := range strings.SplitSeq(strings.Trim(list, "[]"), ",") {
		u, err := url.Parse(strings.NewReplacer("{", "", "}", "").Replace(s))
		if err != nil || u.Port() != port {
			t.Fatalf("%s does not name port %s: %v", s, port, err)
		}
		got = append(got, u.Hostname())
	}
	if !slices.Equal(got, hosts) {
		t.Errorf("%s does not name %v", list, hosts)
	}
}

// checkServer checks that a NATS server's environment has exactly the variables that nats.conf reads, and routes to all
// servers.
func checkServer(t *testing.T, env map[string]string, hosts []string) {
	t.Helper()
	var want []string
	for _, m := range regexp.MustCompile(`: \$([A-Z_]+)`).FindAllStringSubmatch(read(t, "../ha/nats.conf"), -1) {
		want = append(want, m[1])
	}
	slices.Sort(want)
	if got := slices.Sorted(maps.Keys(env)); !slices.Equal(got, slices.Compact(want)) {
		t.Errorf("the server's environment has %v, and nats.conf reads %v", got, want)
	}
	checkURLs(t, env["NATS_ROUTES"], hosts, "6222")
	if strings.Count(env["NATS_ROUTES"], "//route:") != 3 || !strings.HasSuffix(env["NATS_CLUSTER"], ":6222") || !strings.HasSuffix(env["NATS_CLIENTS"], ":4222") {
		t.Errorf("routes and ports do not fit: %v", env)
	}
}

// checkNode checks that a node authenticates to all NATS servers, requests three replicas, and needs no disk.
func checkNode(t *testing.T, args, hosts []string) map[string]string {
	t.Helper()
	o, known := options(args), flags(t)
	for name := range o {
		if !known[name] {
			t.Errorf("tidemill start has no --%s", name)
		}
	}
	checkURLs(t, o["stream"], hosts, "4222")
	if o["stream-replicas"] != "3" || o["stream-user"] != "tidemill" || o["stream-password-file"] == "" || !strings.Contains(o["store"], "s3://") || strings.Contains(o["role"], "stream") {
		t.Errorf("a node starts with %v", args)
	}
	return o
}

func TestHAChart(t *testing.T) {
	conf := read(t, "../ha/nats.conf")
	hosts := []string{"tidemill-nats-0.tidemill-nats.ml.svc", "tidemill-nats-1.tidemill-nats.ml.svc", "tidemill-nats-2.tidemill-nats.ml.svc"}
	for name, want := range map[string]struct {
		store string
		sets  int
	}{"ha": {"s3://models?endpoint=http://tidemill-bucket.ml.svc:9000", 6}, "ha-cloud": {"s3://models/tidemill?region=eu-central-1", 5}} {
		r := decode(t, values(t)[name])
		if len(r.configs) != 1 || r.configs[0].Data["nats.conf"] != conf {
			t.Fatalf("%s: the servers do not get deploy/ha/nats.conf; copy it to the chart's folder files", name)
		}
		if len(r.sets) != want.sets {
			t.Errorf("%s: %d sets, want %d", name, len(r.sets), want.sets)
		}
		for _, s := range r.sets {
			c := s.Spec.Template.Spec.Containers[0]
			if isNode(s) {
				if o := checkNode(t, c.Args, hosts); o["store"] != want.store || o["stream-password-file"] != "/nats/password" {
					t.Errorf("%s: %s starts with %v", name, s.Name, c.Args)
				}
				continue
			}
			checkNeighbour(t, r, s)
			if c.Name != "nats" {
				if c.Command[2] != read(t, "../ha/bucket.sh") {
					t.Error("the bucket does not run deploy/ha/bucket.sh; copy it to the chart's folder files")
				}
				continue
			}
			env := map[string]string{}
			for _, e := range c.Env {
				env[e.Name] = e.Value
			}
			checkServer(t, env, hosts)
			if *s.Spec.Replicas != 3 || s.Spec.Template.Spec.Affinity.PodAntiAffinity == nil {
				t.Errorf("%s: %d servers, placed by %v", name, *s.Spec.Replicas, s.Spec.Template.Spec.Affinity)
			}
		}
	}
	if r := decode(t, map[string]any{}); len(r.configs) != 0 || slices.ContainsFunc(r.sets, func(s *appsv1.StatefulSet) bool { return !isNode(s) }) {
		t.Error("the defaults start servers beside the nodes")
	}
}

// checkNeighbour checks that a bundled server has a volume, is not selected by any service of the nodes, and accepts
// traffic from the nodes.
func checkNeighbour(t *testing.T, r *release, s *appsv1.StatefulSet) {
	t.Helper()
	pod := s.Spec.Template.Labels
	if len(s.Spec.VolumeClaimTemplates) != 1 {
		t.Errorf("%s has no volume", s.Name)
	}
	if i := slices.IndexFunc(r.services, func(x *corev1.Service) bool { return x.Name != s.Spec.ServiceName && selects(x.Spec.Selector, pod) }); i >= 0 {
		t.Errorf("service %s selects %s", r.services[i].Name, s.Name)
	}
	i := slices.IndexFunc(r.policies, func(p *networkingv1.NetworkPolicy) bool { return selects(p.Spec.PodSelector.MatchLabels, pod) })
	if i < 0 {
		t.Fatalf("no network policy covers %s", s.Name)
	}
	if ports := r.policies[i].Spec.Ingress[0].Ports; strings.HasSuffix(s.Name, "-bucket") && (len(ports) != 1 || ports[0].Port.IntValue() != 9000) {
		t.Errorf("%s admits the ports %v", s.Name, ports)
	}
	for _, from := range r.sets {
		admitted := slices.ContainsFunc(r.policies[i].Spec.Ingress[0].From, func(p networkingv1.NetworkPolicyPeer) bool {
			return selects(p.PodSelector.MatchLabels, from.Spec.Template.Labels)
		})
		if admitted != (isNode(from) || from == s) {
			t.Errorf("%s admits %s: %v", s.Name, from.Name, admitted)
		}
	}
}

func TestHACompose(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Image                     string
			Command, Volumes, Secrets []string
			Environment               map[string]string
		}
		Volumes map[string]any
	}
	if err := yaml.Unmarshal([]byte(read(t, "../ha/compose.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	hosts, chart := []string{"nats-1", "nats-2", "nats-3"}, read(t, chartDir+"/values.yaml")
	for _, name := range hosts {
		s := file.Services[name]
		checkServer(t, s.Environment, hosts)
		if s.Environment["NATS_NAME"] != name || !strings.Contains(chart, "image: "+s.Image+"\n") {
			t.Errorf("%s is named %q, or the chart has another image than %s", name, s.Environment["NATS_NAME"], s.Image)
		}
	}
	for _, name := range []string{"node-1", "node-2", "node-3"} {
		s := file.Services[name]
		if o := checkNode(t, s.Command, hosts); !strings.Contains(o["join"], name+":7946") || o["stream-password-file"] != "/run/secrets/"+s.Secrets[0] {
			t.Errorf("%s starts with %v", name, s.Command)
		}
	}
	image := decode(t, values(t)["ha"]).set(t, "tidemill-bucket").Spec.Template.Spec.Containers[0].Image
	if got := file.Services["bucket"].Image; got != "${BUCKET_IMAGE:-"+image+"}" {
		t.Errorf("the bucket's image is %s, and the chart's is %s", got, image)
	}
	for name := range envFile(t, "bucket.env") {
		if file.Services["bucket"].Environment[name] == "" {
			t.Errorf("the bucket lacks %s", name)
		}
	}
	for name, s := range file.Services {
		if _, ok := file.Volumes[name]; !ok || !slices.Equal(s.Volumes, []string{name + ":/data"}) {
			t.Errorf("%s has no volume of its own", name)
		}
	}
}

// SeaweedFS refuses to start on a volume that holds data of MinIO, which older charts and compose files ran.
func TestBucketRefusesMinIOsVolume(t *testing.T) {
	for _, marker := range []string{".minio.sys", "buckets/.minio.sys"} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, marker), 0o700); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), "sh", "../ha/bucket.sh")
		cmd.Env = []string{"BUCKET_DIR=" + dir, "BUCKET_LISTEN=127.0.0.1:0", "AWS_ACCESS_KEY_ID=k", "AWS_SECRET_ACCESS_KEY=s"}
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "To keep MinIO") {
			t.Errorf("%s: %v\n%s", marker, err, out)
		}
	}
}

func TestHAUnits(t *testing.T) {
	hosts := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	checkServer(t, envFile(t, "nats.env"), hosts)
	o := checkNode(t, strings.Fields(envFile(t, "tidemill.env")["TIDEMILL_FLAGS"]), hosts)
	if at := envFile(t, "bucket.env")["BUCKET_LISTEN"]; at == "" || !strings.HasSuffix(o["store"], "//"+at) {
		t.Errorf("the bucket listens at %q, and nodes use %s", at, o["store"])
	}
	if dir := envFile(t, "nats.env")["NATS_STORE"]; !strings.Contains(read(t, "../systemd/tidemill-nats.service"), "\nStateDirectory="+strings.TrimPrefix(dir, "/var/lib/")+"\n") {
		t.Errorf("the unit does not let the server write to %s", dir)
	}
	verify, _ := exec.LookPath("systemd-analyze")
	for name, env := range map[string]string{"tidemill-nats.service": "nats.env", "tidemill-s3.service": "bucket.env", "tidemill.service": "tidemill.env"} {
		text := read(t, "../systemd/"+name)
		if !strings.Contains(text, "/etc/tidemill/"+env+"\n") {
			t.Errorf("%s does not read %s", name, env)
		}
		if verify == "" {
			t.Log("systemd-analyze is not there: the units are not verified")
			continue
		}
		// The programs that a unit starts need not be installed on the machine that runs this test.
		unit := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(unit, regexp.MustCompile(`/usr/local/bin/\S+|/usr/sbin/nft`).ReplaceAll([]byte(text), []byte("/bin/true")), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.CommandContext(t.Context(), verify, "verify", "--man=no", unit).CombinedOutput(); err != nil || strings.Contains(string(out), "tidemill") {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
