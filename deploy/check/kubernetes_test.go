package check

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// startAPIServer runs etcd and kube-apiserver, and points helm and kubectl at them.
func startAPIServer(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	mustRun(t, "tidemill", "certs", "--dir", dir)
	write(t, dir+"/tokens", "token,admin,admin,system:masters\n")
	write(t, dir+"/config", `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": "ca.pem"}}],
		"users": [{"name": "test", "user": {"token": "token"}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`)
	t.Setenv("KUBECONFIG", dir+"/config")
	t.Setenv("HOME", dir)
	daemon(t, "etcd", "--data-dir", dir+"/etcd", "--listen-client-urls", "http://127.0.0.1:2379", "--advertise-client-urls", "http://127.0.0.1:2379")
	cert, key := dir+"/serving.pem", dir+"/serving-key.pem"
	daemon(t, "kube-apiserver", "--etcd-servers", "http://127.0.0.1:2379", "--bind-address", "127.0.0.1", "--advertise-address", gateway,
		"--tls-cert-file", cert, "--tls-private-key-file", key, "--token-auth-file", dir+"/tokens", "--authorization-mode", "RBAC",
		"--service-account-issuer", "test", "--service-account-key-file", cert, "--service-account-signing-key-file", key,
		"--service-cluster-ip-range", "10.96.0.0/16")
	eventually(t, func() error {
		_, err := run("kubectl", "get", "--raw", "/readyz")
		return err
	})
}

// helmRelease is the release "tidemill" in a namespace of its own.
type helmRelease struct {
	namespace string
	values    []string // flags that select the variant
}

var namespaces int

func newRelease(t *testing.T, variant string) helmRelease {
	t.Helper()
	namespaces++
	r := helmRelease{namespace: fmt.Sprint("ml", namespaces)}
	if variant != "defaults" {
		r.values = []string{"-f", filepath.Join(chartDir, "ci", variant+".yaml")}
	}
	mustRun(t, "kubectl", "create", "namespace", r.namespace)
	mustRun(t, "kubectl", "label", "namespace", r.namespace, "pod-security.kubernetes.io/warn=restricted")
	return r
}

// helm runs helm install or helm upgrade. It treats a warning from the API server, such as a Pod Security warning, as
// an error.
func (r helmRelease) helm(verb, chart string, flags ...string) error {
	out, err := exec.Command("helm", slices.Concat([]string{verb, "tidemill", chart, "-n", r.namespace}, r.values, flags)...).CombinedOutput()
	if err != nil || strings.Contains(strings.ToLower(string(out)), "warning") {
		return fmt.Errorf("helm %s %s %v: %v\n%s", verb, chart, flags, err, out)
	}
	return nil
}

func (r helmRelease) must(t *testing.T, verb, chart string, flags ...string) {
	t.Helper()
	if err := r.helm(verb, chart, flags...); err != nil {
		t.Fatal(err)
	}
}

// upgrade upgrades to the current chart, and checks that the generated secrets and the numbers of replicas are
// unchanged.
func (r helmRelease) upgrade(t *testing.T, flags ...string) {
	t.Helper()
	state := func() map[string]any {
		out := map[string]any{}
		for _, s := range list[corev1.Secret](t, r.namespace, "secrets") {
			if s.Type == corev1.SecretTypeOpaque {
				out["secret/"+s.Name] = s.Data
			}
		}
		for _, s := range list[appsv1.StatefulSet](t, r.namespace, "statefulsets") {
			out[s.Name] = *s.Spec.Replicas
		}
		return out
	}
	before := state()
	r.must(t, "upgrade", chartDir, flags...)
	if after := state(); !reflect.DeepEqual(before, after) {
		t.Errorf("the upgrade with %v changed\n%v\nto\n%v", flags, before, after)
	}
}

func (r helmRelease) secret(t *testing.T, name string, entries ...string) {
	t.Helper()
	args := []string{"kubectl", "create", "secret", "generic", name, "-n", r.namespace}
	for _, e := range entries {
		args = append(args, "--from-literal", e)
	}
	mustRun(t, args...)
}

// TestKubernetes installs and upgrades the chart on a real API server, and runs its containers as local processes.
func TestKubernetes(t *testing.T) {
	n := newNetwork(t)
	startAPIServer(t)
	variants := slices.Sorted(maps.Keys(values(t)))

	t.Run("variants", func(t *testing.T) {
		for _, variant := range variants {
			t.Run(variant, func(t *testing.T) { trainAndUpgrade(t, n, variant, chartDir) })
		}
		t.Run("minio", func(t *testing.T) { trainAndUpgrade(t, n, "ha", chartAbc007f) })
	})

	t.Run("released", func(t *testing.T) {
		for _, chart := range []string{chartFa0ba31, chartAbc007f} {
			for _, variant := range variants {
				if variant == "both-roles" || chart == chartFa0ba31 && strings.HasPrefix(variant, "ha") {
					continue // the released chart has no such example
				}
				r := newRelease(t, "defaults")
				if variant != "defaults" { // use the example values that were released with the old chart
					old := filepath.Join(t.TempDir(), "values.yaml")
					write(t, old, mustRun(t, "tar", "-xzOf", chart, "tidemill/ci/"+variant+".yaml"))
					r.values = []string{"-f", old}
				}
				r.must(t, "install", chart)
				r.upgrade(t, "--reuse-values")
				r.upgrade(t)
			}
		}
	})

	t.Run("autoscaling", func(t *testing.T) {
		r, on := newRelease(t, "defaults"), "--set=nodes.serving.autoscaling.enabled=true"
		r.must(t, "install", chartAbc007f, "--set=nodes.serving.replicas=6")
		r.upgrade(t, on)
		mustRun(t, "kubectl", "scale", "statefulset/tidemill-serving", "-n", r.namespace, "--replicas=9") // simulate the autoscaler
		r.upgrade(t, on)
		r.upgrade(t, "--set=nodes.serving.replicas=9")
	})

	t.Run("refusals", func(t *testing.T) {
		r, larger := newRelease(t, "defaults"), "--set=nodes.stream.storage.size=1.5Ti"
		r.must(t, "install", chartAbc007f)
		for flag, reason := range map[string]string{"--set=ha.enabled=true": "would drop the stream", larger: "--cascade=orphan"} {
			if err := r.helm("upgrade", chartDir, flag); err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s: %v, want %q", flag, err, reason)
			}
		}
		// Check that the remedies in the error messages work. The StatefulSet is deleted without --cascade=orphan,
		// because this cluster has no garbage collector to complete such a deletion.
		mustRun(t, "kubectl", "delete", "statefulset", "tidemill-stream", "-n", r.namespace)
		r.must(t, "upgrade", chartDir, larger)
		r.upgrade(t, larger)
		r.must(t, "upgrade", chartDir, "--set=ha.enabled=true,abandonData=true")
	})
}

// trainAndUpgrade installs a variant and trains examples/clicks. It then upgrades to the current chart and replaces the pods.
// The model must still be served, and a second job must train on the rows from before the upgrade.
func trainAndUpgrade(t *testing.T, n *network, variant, chart string) {
	r := newRelease(t, variant)
	k := newKubelet(t, n, r.namespace)
	admin := provide(t, r, k, variant)
	r.must(t, "install", chart)
	k.sync(t)

	// Commands run in a trainer's pod, as kubectl exec runs them.
	trainer := func() cli {
		p := k.withRole("trainer")[0]
		c := &container{name: p.name, ip: p.ip, programs: p.programs, env: p.env, links: p.links, mounts: append(slices.Clone(p.mounts), mount{k.dir, "/admin", true})}
		return in(c, append([]string{"--data-dir", "/data"}, admin...)...)
	}
	served := func(model string) {
		for _, p := range k.withRole("serving") {
			t.Logf("%s: %s", p.name, strings.TrimSpace(predict(t, p.url(p.template.Spec.Containers[0].ReadinessProbe), model)))
		}
	}
	trainer().produce(t, "clicks")
	trainer().train(t, "clicks")
	served("clicks")

	r.upgrade(t, "--set=image.digest="+digest, "--set=env[0].name=GOMEMLIMIT,env[0].value=1GiB")
	replaced := k.sync(t)
	if !slices.Contains(replaced, k.withRole("trainer")[0].name) || slices.Contains(replaced, "tidemill-bucket-0") {
		t.Errorf("the upgrade replaced %v; want the nodes, and not the bucket", replaced)
	}
	served("clicks")
	trainer().train(t, "again")
	served("again")
}

// provide creates the secrets and servers that a variant expects from its user. It returns the flags that commands need.
func provide(t *testing.T, r helmRelease, k *kubelet, variant string) []string {
	t.Helper()
	switch variant {
	case "tls":
		certs := k.dir + "/certs/"
		mustRun(t, "tidemill", "certs", "--dir", certs, "--host", "*.tidemill-nodes."+r.namespace+".svc",
			"--host", "tidemill."+r.namespace+".svc", "--host", "tidemill-admin."+r.namespace+".svc")
		for _, role := range []string{"stream", "trainer", "ps", "worker", "serving"} {
			mustRun(t, "kubectl", "create", "secret", "generic", "tidemill-"+role+"-tls", "-n", r.namespace, "--from-file", "ca.crt="+certs+"ca.pem",
				"--from-file", "tls.crt="+certs+role+".pem", "--from-file", "tls.key="+certs+role+"-key.pem")
		}
		return []string{"--tls-cert", "/admin/certs/admin.pem", "--tls-key", "/admin/certs/admin-key.pem", "--tls-ca", "/admin/certs/ca.pem"}
	case "ha-cloud":
		_, endpoint := startBucket(t, k.network)
		r.secret(t, "aws", append([]string{"AWS_ENDPOINT_URL=" + endpoint}, bucketKey...)...)
		r.secret(t, "my-passwords", "nats=p1234")
	case "outside":
		k.hosts = gateway + " nats-0.nats nats-1.nats\n"
		mustRun(t, "kubectl", "create", "secret", "generic", "nats-tidemill", "-n", r.namespace, "--from-file", startNATS(t))
		r.secret(t, "kafka-client", "password=unused")
		r.secret(t, "my-gossip-key", "key="+strings.Repeat("ab", 32))
	}
	return nil
}

// startNATS runs a NATS server that admits one user, and returns the path of that user's credentials file.
func startNATS(t *testing.T) string {
	t.Helper()
	check := func(text string, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	pair := func(prefix nkeys.PrefixByte) (nkeys.KeyPair, string) {
		key, err := nkeys.CreatePair(prefix)
		if err != nil {
			t.Fatal(err)
		}
		return key, check(key.PublicKey())
	}
	operator, operatorID := pair(nkeys.PrefixByteOperator)
	account, accountID := pair(nkeys.PrefixByteAccount)
	_, systemID := pair(nkeys.PrefixByteAccount)
	user, userID := pair(nkeys.PrefixByteUser)
	claims := jwt.NewAccountClaims(accountID)
	claims.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}
	seed, err := user.Seed()
	if err != nil {
		t.Fatal(err)
	}
	creds, err := jwt.FormatUserConfig(check(jwt.NewUserClaims(userID).Encode(account)), seed)
	dir := t.TempDir()
	write(t, dir+"/user.creds", check(string(creds), err))
	write(t, dir+"/nats.conf", fmt.Sprintf("listen: %q\nmax_payload: 8MB\njetstream {store_dir: %q}\noperator: %q\nsystem_account: %q\nresolver: MEMORY\nresolver_preload: {%q: %q, %q: %q}\n",
		gateway+":4222", dir, check(jwt.NewOperatorClaims(operatorID).Encode(operator)), systemID,
		accountID, check(claims.Encode(operator)), systemID, check(jwt.NewAccountClaims(systemID).Encode(operator))))
	daemon(t, "nats-server", "--config", dir+"/nats.conf")
	return dir + "/user.creds"
}
