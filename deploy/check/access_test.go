package check

import (
	"crypto/x509"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

const shopRule = `{"name": "shop", "token": "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "may": ["produce"], "topics": ["t"]}`

func withRules(rules any) map[string]any {
	return map[string]any{"access": map[string]any{"rules": rules}}
}

// Every node reads the operator's rules and a rule for the probes, even if the operator's file is empty.
func TestAccessFile(t *testing.T) {
	for _, rules := range []string{shopRule, "# a comment\r\n" + shopRule + "\r\n\r\n", ""} {
		r := decode(t, withRules(rules))
		i := slices.IndexFunc(r.secrets, func(s *corev1.Secret) bool { return s.Name == "tidemill-access" })
		if i < 0 {
			t.Fatalf("%q: no secret holds the rules", rules)
		}
		want := rules + "\n" + `{"name": "kubelet", "may": ["probe"], "models": ["/"]}` + "\n"
		if got := string(r.secrets[i].Data["access.jsonl"]); got != want {
			t.Errorf("the access file is %q, want %q", got, want)
		}
		for _, s := range r.sets {
			checkPod(t, s, map[string]bool{})
			pod := s.Spec.Template.Spec
			if !slices.Contains(pod.Containers[0].Args, "--access=/access/access.jsonl") ||
				!slices.ContainsFunc(pod.Containers[0].VolumeMounts, func(m corev1.VolumeMount) bool {
					return m.Name == "access" && m.MountPath == "/access" && m.SubPath == ""
				}) ||
				!slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == "access" && v.Secret.SecretName == "tidemill-access" }) {
				t.Errorf("%q: %s does not read the rules", rules, s.Name)
			}
		}
	}
}

// Changed rules restart no pod, and an upgrade removes the rules only on request.
func TestAccessUpgrades(t *testing.T) {
	c := &fakeCluster{release: *decode(t, withRules(shopRule))}
	if r := install(t, chartDir, withRules(""), c); !reflect.DeepEqual(r.sets, c.sets) {
		t.Error("other rules changed the StatefulSets")
	}
	if _, err := render(chartDir, map[string]any{}, c); err == nil || !strings.Contains(err.Error(), "would remove the access rules") {
		t.Errorf("an upgrade without the rules: %v", err)
	}
	if r := install(t, chartDir, withRules(false), c); !reflect.DeepEqual(r.sets, decode(t, map[string]any{}).sets) {
		t.Error("access.rules=false did not remove the rules")
	}
}

// A Service leads to the HTTP port of the trainers, which may append also in a cluster with certificates.
func TestEventsReachTrainers(t *testing.T) {
	if !slices.ContainsFunc(decode(t, values(t)["tls"]).services, func(s *corev1.Service) bool {
		return s.Spec.Selector["tidemill/trainer"] == "true" && slices.ContainsFunc(s.Spec.Ports, func(p corev1.ServicePort) bool { return p.TargetPort.String() == "http" })
	}) {
		t.Error("there is no such Service")
	}
}

// The certificate in the README covers every pod, and every Service that has an address of its own.
func TestCertificateCoversServices(t *testing.T) {
	listed := regexp.MustCompile(`dnsNames: (.*)`).FindStringSubmatch(read(t, chartDir+"/README.md"))
	if listed == nil {
		t.Fatal("the README has no certificate")
	}
	var cert x509.Certificate
	if err := yaml.Unmarshal([]byte(listed[1]), &cert.DNSNames); err != nil {
		t.Fatal(err)
	}
	r := decode(t, values(t)["tls"])
	var names []string
	for _, s := range r.services {
		if s.Spec.ClusterIP != corev1.ClusterIPNone {
			names = append(names, s.Name)
		}
	}
	for _, s := range r.sets {
		names = append(names, s.Name+"-0."+s.Spec.ServiceName)
	}
	for _, name := range names {
		if err := cert.VerifyHostname(name + ".default.svc"); err != nil {
			t.Error(err)
		}
	}
}
